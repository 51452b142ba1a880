package pki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"net/netip"
	"reflect"
	"testing"
	"time"
)

// TestPageCertificate: browsers that trust the CA accept the page of each node at private addresses and
// names, and nothing else that the CA may sign.
func TestPageCertificate(t *testing.T) {
	n1, err := Init(t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	n2 := *n1 // every member has the key of the cluster's CA
	n2.Name = "n2"
	ca, err := n1.WebCA()
	if err != nil {
		t.Fatal(err)
	}
	if other, err := n2.WebCA(); err != nil || !reflect.DeepEqual(ca, other) {
		t.Fatalf("another member has another CA: %v", err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	addresses := []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2%eth0"), netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("10.0.0.2")}
	now := time.Now()
	page, err := n2.PageCertificate(addresses, now)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(page.Chain, page.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"10.0.0.2", "fd00::2", "n2.lan", "n2.home.arpa"} {
		for _, at := range []time.Time{now, page.Until, page.Until.Add(webPeriod)} {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: pool, DNSName: name, CurrentTime: at}); err != nil {
				t.Errorf("%s at %s: %v", name, at, err)
			}
		}
	}
	if len(pair.Leaf.IPAddresses) != 2 {
		t.Errorf("addresses %v", pair.Leaf.IPAddresses)
	}
	if lasts := pair.Leaf.NotAfter.Sub(pair.Leaf.NotBefore); lasts > 398*24*time.Hour {
		t.Errorf("browsers refuse a certificate that is valid for %s", lasts)
	}
	if again, err := n2.PageCertificate(addresses, page.Until.Add(-time.Second)); err != nil || !reflect.DeepEqual(page, again) {
		t.Errorf("the certificate changes within its period: %v", err)
	}
	if next, err := n2.PageCertificate(addresses, page.Until); err != nil || reflect.DeepEqual(page.Chain, next.Chain) {
		t.Errorf("no new certificate after the period: %v", err)
	}
}

// TestWebCAIsLimited: a stolen CA key can't certify other sites.
func TestWebCAIsLimited(t *testing.T) {
	id, err := Init(t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	text, err := id.WebCA()
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	ca, key, err := id.webCA()
	if err != nil {
		t.Fatal(err)
	}
	for name, ok := range map[string]bool{"bank.example": false, "n1.lan": true} {
		leaf := &x509.Certificate{SerialNumber: serial(), DNSNames: []string{name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(nil, leaf, ca, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parsed.Verify(x509.VerifyOptions{Roots: pool, DNSName: name}); (err == nil) != ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestWebCAStays: browsers trust this key. Each version must derive the same one.
func TestWebCAStays(t *testing.T) {
	for _, member := range []string{"a", "b"} {
		id, err := Load("testdata/format1/" + member)
		if err != nil {
			t.Fatal(err)
		}
		ca, _, err := id.webCA()
		if err != nil {
			t.Fatal(err)
		}
		const want = "cd3ff9c4850d6f69ba2ced4b27f5684e9b0825b0b61e52d7625126319f95475b"
		if sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo); hex.EncodeToString(sum[:]) != want {
			t.Errorf("%s: the CA has the key %x", member, sum)
		}
	}
}
