package sim

import (
	"fmt"
	"testing"
	"time"
)

// Starts fail at once on every node for a while. The attempts must outlast that, because Pacemaker tries
// a node again only after its failure-timeout. Nine attempts without a back-off take far less than a minute.
func TestServiceOutlastsQuickFailuresOfStarts(t *testing.T) {
	const faults = `
at 60s start-fails n1 for %[1]s
at 60s start-fails n2 for %[1]s
at 60s start-fails n3 for %[1]s
at 60s container-dies holder
run 3m`
	for name, cluster := range map[string]string{
		"keepone":      "nodes 3",
		"promotable":   "manager pacemaker",
		"one resource": "manager pacemaker\none-resource",
	} {
		for _, duration := range []string{"15s", "60s"} {
			t.Run(name+"/"+duration, func(t *testing.T) {
				play(t, cluster+fmt.Sprintf(faults, duration)).wantServed()
			})
		}
	}
}

// No node can map the volume while the entry of an administrator is on the blocklist.
func TestServiceOutlastsQuickFailuresOfPromotions(t *testing.T) {
	p := play(t, `manager pacemaker
prefer one n2
at 60s blocklisted-briefly n2 for 20s
at 60500ms power-cut n2
at 70s bmc-dead n2
run 3m`)
	if _, found := p.first(67*time.Second, "failed", "blocklist"); !found {
		t.Error("all promotions were tried within the first seconds")
	}
	p.wantServed()
}

// Pacemaker excludes a node after one failed start, and the other nodes are drained.
func TestOnlyCandidateIsTriedAgain(t *testing.T) {
	for _, style := range []string{"", "one-resource\n"} {
		play(t, style+`manager pacemaker
at 20s ask-drain n2
at 30s ask-drain n3
at 60s start-fails n1 for 30s
at 60s container-dies n1
run 150s`).wantServed()
	}
}
