package ceph

import (
	"encoding/json"
	"os"
	"testing"
)

// FuzzParse: no answer of Ceph's crashes the process that asked, or what is done with the layout.
func FuzzParse(f *testing.F) {
	for _, name := range []string{"three-hosts", "two-hosts"} {
		text, err := os.ReadFile("testdata/" + name + ".json")
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	f.Fuzz(func(_ *testing.T, text []byte) {
		var all map[string]json.RawMessage
		if json.Unmarshal(text, &all) != nil {
			return
		}
		given := map[string][]byte{}
		for question, answer := range all {
			given[question] = answer
		}
		layout, err := Parse(given)
		if err != nil {
			return
		}
		s := Survey{Layout: layout, Uses: []Use{{Pool: "rbd"}}}
		s.Findings(nodes(), "keepone")
		s.SlowSettings(nodes())
	})
}
