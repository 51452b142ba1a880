package requests

import (
	"os"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// exampleDocument returns the package's example as an operator would fill it in.
func exampleDocument(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile("../../../packaging/deb/cluster.toml")
	if err != nil {
		t.Fatal(err)
	}
	return strings.NewReplacer(`"…"`, `"geheim"`, `"garage"`, `"attic"`).Replace(string(text))
}

// FuzzDocument reads any document, as `keepone config diff` does for all callers with read access.
// An accepted document has no password in clear.
func FuzzDocument(f *testing.F) {
	good := exampleDocument(f)
	state := core.State{Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "n1"}}}}
	if spec, err := config.Parse(good, config.Options{}); err != nil {
		f.Fatal(err)
	} else {
		state.Spec = spec
	}
	server := &Server{Cluster: requeststest.Fixed{Has: state}, Keys: anyKey{}}
	_, bmc, _ := strings.Cut(good, "[node.bmc]\n")
	bmc, _, _ = strings.Cut(bmc, "# guid")
	dotted := strings.Replace(good, "[node.bmc]\n"+bmc, "bmc."+strings.ReplaceAll(strings.TrimSpace(bmc), "\n", "\nbmc.")+"\n", 1)
	for _, seed := range []string{good, dotted, strings.ReplaceAll(good, `password = "geheim"`, "password = \"\"\"two\nlines\"\"\"")} {
		if _, err := server.readDocument(document(seed, 0), false); err != nil {
			f.Fatal(err)
		}
		f.Add(seed, uint64(0))
	}
	f.Fuzz(func(t *testing.T, text string, expect uint64) {
		d, err := server.readDocument(document(text, expect), false)
		if err != nil {
			return
		}
		sealed := func(password string) bool { return password == "" || strings.HasPrefix(password, config.SealedPrefix) }
		for _, n := range d.command.Spec.Nodes {
			if n.BMC != nil && !sealed(n.BMC.Password) {
				t.Errorf("the BMC password of %s is in clear: %q", n.Name, n.BMC.Password)
			}
		}
		for _, svc := range d.command.Spec.Services {
			for _, probe := range svc.Probes {
				if !sealed(probe.Password) {
					t.Errorf("a password of %s is in clear: %q", svc.Name, probe.Password)
				}
			}
		}
	})
}

// anyKey implements Keys. It opens every secret.
type anyKey struct{ Keys }

func (anyKey) Seal(string) (string, error)   { return "secret", nil }
func (anyKey) Unseal(string) (string, error) { return "", nil }
func (anyKey) NewToken() pki.Token           { return pki.Token{ID: "id", Secret: "secret"} }

func document(text string, expect uint64) api.Config {
	return api.Config{Text: text, File: "c.toml", Expect: expect}
}
