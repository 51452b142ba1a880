package config

import (
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// 0 is a priority like any other, so only a document without the key suits members of level 15.
func TestShedVMsBelow(t *testing.T) {
	const document = "cluster = \"c\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n[power]\n%s\n[[power.ups]]\nname = \"ups\"\naddress = \"10.0.0.9\"\n"
	for priority, level := range map[string]int{"": 15, "0": 16, "-5": 16} {
		key := ""
		if priority != "" {
			key = "shed_guests_below = " + priority
		}
		spec, err := Parse(fmt.Sprintf(document, key), Options{})
		if err == nil {
			spec, err = Parse(EffectiveDocument(spec), Options{})
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := tomlValue(optionalNumber(spec.Power.ShedGuestsBelow)); got != priority || core.LevelOf(core.Configure{Spec: spec}) != level {
			t.Errorf("%q is read as %q, with level %d", key, got, core.LevelOf(core.Configure{Spec: spec}))
		}
	}
}
