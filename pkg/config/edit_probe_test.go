package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAddOpenNebulaProbe(t *testing.T) {
	const head = "cluster = \"c\"\n[[node]]\nname = \"n1\"\nlinks = [\"10.0.0.1\"]\n"
	service := func(name, address, keys, tables string) string {
		return fmt.Sprintf("[[service]]\nname = %q\n%s[service.volume]\npool = \"p\"\nimage = %[1]q\n[service.network]\nbridge = \"br0\"\naddresses = [%[3]q]\n%s", name, keys, address, tables)
	}
	const first = "[[service.probe]]\nkind = \"tcp\"\nport = 2633\naction = \"warn\"   # only for now\n"
	for name, c := range map[string]struct {
		keys, tables string
		want         string // the probes afterwards
	}{
		"as init writes it":           {"", first, "opennebula:2633"},
		"as init of 0.5 wrote it":     {"", first + replaceProbeComment, "opennebula:2633"},
		"the action comes first":      {"", "[[service.probe]]\n  action = 'warn'\n  port = 2633\n  kind = 'tcp'\n", "opennebula:2633"},
		"a tcp probe that restarts":   {"", "[[service.probe]]\nkind = \"tcp\"\nport = 2633\n", "opennebula:2633"},
		"an inline table":             {"probe = [{kind = \"tcp\", port = 2633, action = \"warn\"}]\n", "", "opennebula:2633 warn"},
		"no probe":                    {"", "", "opennebula:2633"},
		"another probe that warns":    {"", "[[service.probe]]\nkind = \"tcp\"\nport = 22\naction = \"warn\"\n", "opennebula:2633, tcp:22 warn"},
		"another probe that restarts": {"", "[[service.probe]]\nkind = \"raftstatus\"\n", "opennebula:2633 warn, raftstatus:2633"},
	} {
		for _, newline := range []string{"\n", "\r\n"} {
			text := head + service("db", "10.0.0.50/24", "", first) + service("one", "10.0.0.51/24", c.keys, c.tables)
			text = strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", newline)
			before, err := Parse(text, Options{File: name})
			if err != nil {
				t.Fatal(err)
			}
			changed, err := AddOpenNebulaProbe(text, before.Services[1])
			if err != nil {
				t.Fatal(err)
			}
			after, err := Parse(changed, Options{File: name, Sealed: true})
			if err != nil {
				t.Fatalf("%v:\n%s", err, changed)
			}
			var probes []string
			for _, p := range after.Services[1].Probes {
				probes = append(probes, strings.TrimSpace(p.Label()+" "+p.Action))
			}
			if got := strings.Join(probes, ", "); got != c.want || after.Services[0].HasLogin() {
				t.Errorf("%s: got %s, want %s:\n%s", name, got, c.want, changed)
			}
		}
	}
}
