package launch

import (
	"bytes"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
)

// TestConfiguredCertificate: new files are used without a restart. Files that can't be used are reported, and
// the page keeps the last valid certificate.
func TestConfiguredCertificate(t *testing.T) {
	dir := t.TempDir()
	id, err := pki.Init(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	link := []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	made := func(address string) pki.PageCertificate {
		page, err := id.PageCertificate([]netip.Addr{netip.MustParseAddr(address)}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return page
	}
	web := config.Web{Listen: "10.0.0.1:7443", Certificate: filepath.Join(dir, "page.crt"), Key: filepath.Join(dir, "page.key")}
	write := func(chain, key []byte) {
		if err := os.WriteFile(web.Certificate, chain, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(web.Key, key, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := certificates{web: web, links: link, keys: id}
	wants := func(when string, chain []byte, problem string) {
		t.Helper()
		got, err := c.read(t.Context())
		if err != nil || !bytes.Equal(got.chain, chain) {
			t.Errorf("%s: another certificate, %v", when, err)
		}
		if said := c.problemNow(); (problem == "") != (said == "") || !strings.Contains(said, problem) {
			t.Errorf("%s: problem %q, want %q", when, said, problem)
		}
	}
	one, two := made("10.0.0.2"), made("10.0.0.3")
	wants("without files", made("10.0.0.1").Chain, "one issued by the cluster's CA")
	write(one.Chain, one.Key)
	wants("with files", one.Chain, "")
	write(two.Chain, two.Key)
	wants("with new files", two.Chain, "")
	write(one.Chain, []byte("damaged"))
	wants("with a damaged key", two.Chain, "the last valid one: "+web.Certificate+" with the key "+web.Key)
	old, err := id.PageCertificate(link, time.Now().AddDate(-1, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	write(old.Chain, old.Key)
	wants("with an expired certificate", old.Chain, "certificate expired on")
}

func TestAddresses(t *testing.T) {
	links := []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	one := certificates{web: config.Web{Listen: "192.168.1.1:7443"}, links: links}
	if got := one.addresses(); len(got) != 1 || got[0].String() != "192.168.1.1" {
		t.Errorf("of one address: %v", got)
	}
	all := certificates{web: config.Web{Listen: "[::]:7443"}, links: links}
	if got := all.addresses(); len(got) < 2 || got[0] != links[0] {
		t.Errorf("of all addresses: %v", got)
	}
}
