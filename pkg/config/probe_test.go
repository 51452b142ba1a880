package config

import (
	"strings"
	"testing"
)

// TestProbeAction: a probe may only warn. EffectiveDocument keeps the action.
func TestProbeAction(t *testing.T) {
	const warns = "[[service.probe]]\nkind = \"http\"\nport = 2616\naction = \"warn\"\n"
	old, err := Parse(goodDocument(t), Options{FormerDefaults: true})
	if err != nil {
		t.Fatal(err)
	}
	spec, err := Parse(goodDocument(t)+warns, Options{File: "c.toml", UserInput: true, FormerDefaults: true})
	if err != nil {
		t.Fatal(err)
	}
	if probes := spec.Service("front").Probes; len(probes) != 2 || probes[0].WarnOnly() || !probes[1].WarnOnly() {
		t.Errorf("probes %+v", probes)
	}
	if shown := EffectiveDocument(spec); strings.Count(shown, `action = "warn"`) != 1 {
		t.Errorf("not shown:\n%s", shown)
	}
	changes := Diff(old, spec)
	if len(changes) != 1 || !strings.Contains(changes[0].String(), "http :2616 / every 2s within 2s, 3 failures, action warn (at once)") {
		t.Errorf("changes %v", changes)
	}
	const want = `c.toml:43:1: service.probe.action is "restart": write "warn" for a probe that only warns, or leave it out`
	if _, err := Parse(goodDocument(t)+strings.Replace(warns, `"warn"`, `"restart"`, 1), Options{File: "c.toml"}); err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}
