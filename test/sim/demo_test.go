package sim

import (
	"strings"
	"testing"
)

func TestDemoIsMarkedAsSimulated(t *testing.T) {
	for last, o := range map[string]DemoOptions{
		"Nothing has restarted":      {Nodes: 3, Manager: "keepone", Guests: true},
		"The switch is not rebooted": {Nodes: 5, Manager: "pacemaker"},
	} {
		var out strings.Builder
		if err := Demo(&out, o); err != nil {
			t.Fatalf("%+v: %v", o, err)
		}
		for line := range strings.Lines(out.String()) {
			if !strings.HasPrefix(line, "simulated |") || strings.Contains(line, "keepone needed") {
				t.Errorf("%+v: this could pass for a real result: %s", o, line)
			}
		}
		for _, want := range []string{"Nothing is wrong", "2 of 2", `the proof "bmc-off"`, last} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%+v: want %q in:\n%s", o, want, &out)
			}
		}
	}
}
