package crm

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// TestHostNames: the status is the same whether or not Pacemaker's names have a domain.
func TestHostNames(t *testing.T) {
	for _, name := range []string{"well.xml", "fencing.xml", "trouble.xml"} {
		text := string(fixture(t, name))
		for _, node := range []string{"n1", "n2", "n3"} {
			text = strings.ReplaceAll(text, `"`+node+`"`, `"`+strings.ToUpper(node)+`.example.org"`)
		}
		want := status(t, name)
		got, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if len(got.Nodes) != 3 || got.Nodes[0].Host != "N1.example.org" {
			t.Fatalf("%s: %+v", name, got.Nodes)
		}
		for i := range got.Nodes {
			got.Nodes[i].Host = want.Nodes[i].Host
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got\n%+v\nwant\n%+v", name, got, want)
		}
	}
}

// TestLikeNames: if two nodes would get the same name, both keep Pacemaker's.
func TestLikeNames(t *testing.T) {
	s := Status{DC: "n1.b.org", Nodes: []Node{{Host: "n1", Name: "n1"}, {Host: "n1.b.org", Name: "n1.b.org"}}}
	s.rename()
	if s.DC != "n1.b.org" || s.Nodes[0].Name != "n1" || s.Nodes[1].Name != "n1.b.org" {
		t.Errorf("got %+v", s)
	}
}

// TestVerbsForHostNames uses tools that know only b.example.org.
func TestVerbsForHostNames(t *testing.T) {
	for want, verb := range map[string]func(context.Context) error{
		"crm_resource --move --node b.example.org --resource one":  func(ctx context.Context) error { return Move(ctx, Role{Resource: "one"}, "b", 0) },
		"crm_resource --clear --node b.example.org --resource one": func(ctx context.Context) error { return Clear(ctx, Role{Resource: "one"}, "b") },
		"crm_attribute --node b.example.org --name standby --update on --lifetime forever": func(ctx context.Context) error {
			return Standby(ctx, "b", true)
		},
	} {
		dir := t.TempDir()
		script := "#!/bin/sh\ncase \"$*\" in *b.example.org*) echo \"${0##*/} $*\" >" + dir + "/called ;; *) exit 105 ;; esac\n"
		shown := `#!/bin/sh
echo '<pacemaker-result><summary><cluster_options/></summary><nodes><node name="b.example.org"/></nodes><status code="0"/></pacemaker-result>'
`
		for name, text := range map[string]string{"crm_resource": script, "crm_attribute": script, "crm_mon": shown} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		t.Setenv("PATH", dir+":/usr/bin:/bin")
		err := verb(t.Context())
		if called, _ := os.ReadFile(filepath.Join(dir, "called")); err != nil || strings.TrimSpace(string(called)) != want {
			t.Errorf("called %q, %v; want %q", called, err, want)
		}
	}
}
