package config

import (
	"fmt"
	"testing"
)

// 0 is a priority like any other.
func TestShedVMsBelow(t *testing.T) {
	const document = "cluster = \"c\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n[power]\n%s\n[[power.ups]]\nname = \"ups\"\naddress = \"10.0.0.9\"\n"
	for _, priority := range []string{"", "0", "-5"} {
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
		if got := tomlValue(optionalInteger(&spec.Power.ShedGuestsBelow).effective()); got != priority {
			t.Errorf("%q is read as %q", key, got)
		}
	}
}
