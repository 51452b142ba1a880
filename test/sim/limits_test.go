package sim

import "testing"

// limitScripts has a script for each known limit.
var limitScripts = map[string]string{}

// TestKnownLimits shows that each known limit still exists, and that a check notices it.
func TestKnownLimits(t *testing.T) {
	if len(limitScripts) != len(knownLimits) {
		t.Errorf("%d scripts for %d limits", len(limitScripts), len(knownLimits))
	}
	for _, limit := range knownLimits {
		t.Run(limit.name, func(t *testing.T) {
			p := play(t, "plans\n"+limitScripts[limit.name])
			if p.limitsUsed[limit.name] == 0 {
				t.Errorf("the script has met these limits: %s. If the product has lost this one, remove it", describeLimits(p.limitsUsed))
			}
		})
	}
}
