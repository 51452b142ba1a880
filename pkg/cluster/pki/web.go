package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Browsers accept no Ed25519 keys. The web page therefore has a CA of its own, with a P-256 key that
// each member derives from the key of the cluster's CA. All members get the same CA certificate, and
// nothing more has to be stored or replicated.

const (
	// webPeriod is how long a node uses one certificate for the web page. An exception that a browser
	// keeps for it lasts as long.
	webPeriod = 90 * 24 * time.Hour
	// webValidity is longer than a period and less than the 398 days that browsers accept.
	webValidity = 2*webPeriod + 2*webEarly
	// webEarly allows for a browser whose clock is behind.
	webEarly = 24 * time.Hour
)

// webNetworks and webDomains limit what a browser accepts from the CA, in case that a node's key is
// stolen. Public addresses need a certificate of a public CA.
var (
	webNetworks = []string{
		"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "127.0.0.0/8",
		"fc00::/7", "fe80::/10", "::1/128",
	}
	webDomains = []string{"lan", "local", "internal", "home.arpa"}
)

// PageCertificate is a certificate for the web page, and its key, in PEM.
type PageCertificate struct {
	Chain, Key []byte
	Until      time.Time // when the next one is due
}

// WebCA returns the certificate in PEM that browsers have to trust. It is the same on every member.
func (id *Identity) WebCA() ([]byte, error) {
	ca, _, err := id.webCA()
	if err != nil {
		return nil, fmt.Errorf("create the CA of the web page: %w", err)
	}
	return pemBlock("CERTIFICATE", ca.Raw), nil
}

// PageCertificate returns this node's certificate for its web page at these addresses. The same
// arguments in the same period return the same certificate. Addresses that the CA may not certify are
// left out.
func (id *Identity) PageCertificate(addresses []netip.Addr, now time.Time) (PageCertificate, error) {
	ca, caKey, err := id.webCA()
	if err != nil {
		return PageCertificate{}, fmt.Errorf("create certificate of the web page: %w", err)
	}
	from := now.Truncate(webPeriod)
	var ips []net.IP
	for _, a := range slices.SortedFunc(slices.Values(addresses), netip.Addr.Compare) {
		if ip := net.IP(a.WithZone("").Unmap().AsSlice()); mayCertify(ca, ip) && !slices.ContainsFunc(ips, ip.Equal) {
			ips = append(ips, ip)
		}
	}
	var names []string
	for _, domain := range webDomains {
		names = append(names, string(id.Name)+"."+domain)
	}
	key, err := id.derivedKey("page " + string(id.Name))
	if err != nil {
		return PageCertificate{}, fmt.Errorf("create certificate of the web page: %w", err)
	}
	about := sha256.Sum256(fmt.Append(nil, id.Name, from.Unix(), ips))
	der, err := x509.CreateCertificate(nil, &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(about[:16]),
		Subject:      pkix.Name{CommonName: string(id.Name)},
		DNSNames:     names, IPAddresses: ips,
		NotBefore: from.Add(-webEarly), NotAfter: from.Add(webValidity - webEarly),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, BasicConstraintsValid: true,
	}, ca, key.Public(), caKey)
	if err != nil {
		return PageCertificate{}, fmt.Errorf("create certificate of the web page: %w", err)
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return PageCertificate{}, fmt.Errorf("create certificate of the web page: %w", err)
	}
	chain := slices.Concat(pemBlock("CERTIFICATE", der), pemBlock("CERTIFICATE", ca.Raw))
	return PageCertificate{Chain: chain, Key: pemBlock("PRIVATE KEY", pkcs8), Until: from.Add(webPeriod)}, nil
}

func (id *Identity) webCA() (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := id.derivedKey("CA")
	if err != nil {
		return nil, nil, err
	}
	var networks []*net.IPNet
	for _, text := range webNetworks {
		_, network, err := net.ParseCIDR(text)
		if err != nil {
			return nil, nil, err
		}
		networks = append(networks, network)
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, nil, err
	}
	keyID := sha256.Sum256(public) // set here, because later versions of Go may choose another one
	tmpl := &x509.Certificate{
		SubjectKeyId: keyID[:20],
		SerialNumber: id.ca.SerialNumber,
		Subject:      pkix.Name{CommonName: "keepone web page " + fingerprint(id.ca)[:8]},
		NotBefore:    id.ca.NotBefore, NotAfter: id.ca.NotAfter,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		PermittedDNSDomainsCritical: true, PermittedDNSDomains: webDomains, PermittedIPRanges: networks,
	}
	// Without a source of randomness the signature is always the same.
	der, err := x509.CreateCertificate(nil, tmpl, tmpl, key.Public(), key)
	if err != nil {
		return nil, nil, err
	}
	ca, err := x509.ParseCertificate(der)
	return ca, key, err
}

func mayCertify(ca *x509.Certificate, ip net.IP) bool {
	return slices.ContainsFunc(ca.PermittedIPRanges, func(network *net.IPNet) bool { return network.Contains(ip) })
}

// derivedKey returns the key for one purpose that every member can derive.
func (id *Identity) derivedKey(purpose string) (*ecdsa.PrivateKey, error) {
	for try := 0; ; try++ { // of 2^32 results, one is no key
		raw, err := hkdf.Key(sha256.New, id.caKey.Seed(), nil, "keepone web 1 "+purpose+strings.Repeat("+", try), 32)
		if err != nil {
			return nil, fmt.Errorf("derive key: %w", err)
		}
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw); err == nil || try == 3 {
			return key, err
		}
	}
}
