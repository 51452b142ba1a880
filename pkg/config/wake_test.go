package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestWakeOnLAN(t *testing.T) {
	document := func(first, second string) string {
		return fmt.Sprintf("cluster = \"c\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\nwake_on_lan = %q\n"+
			"[[node]]\nname = \"b\"\nlinks = [\"10.0.0.2\"]\nwitness = true\nwake_on_lan = %q\n"+
			"[[node]]\nname = \"w\"\nlinks = [\"10.0.0.3\"]\nwitness = true\n"+
			"[power]\nshed = [\"b\"]\n[[power.ups]]\nname = \"ups\"\naddress = \"10.0.0.9\"\n", first, second)
	}
	const card = "3c:ec:ef:00:00:0a"
	spec, err := Parse(document("", "3C-EC-EF-00-00-0A"), Options{UserInput: true})
	if err != nil {
		t.Fatal(err)
	}
	if spec.Nodes[1].WakeOnLAN != card || !strings.Contains(EffectiveDocument(spec), card) || !strings.Contains(NodeSection(spec.Nodes[1]), card) {
		t.Errorf("the address is missing:\n%s", EffectiveDocument(spec))
	}
	for second, want := range map[string]string{
		"": "b has no BMC", "eth0": "must be a MAC address", "ff:ff:ff:ff:ff:ff": "multicast", "00:00:00:00:00:00": "no network card", card: "node a",
	} {
		if _, err := Parse(document(card, second), Options{UserInput: true}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", second, err, want)
		}
	}
}
