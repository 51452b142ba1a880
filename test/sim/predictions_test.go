package sim

import (
	"os"
	"strings"
	"testing"
)

func TestEachExcuseIsALimitInTheManual(t *testing.T) {
	manual, err := os.ReadFile("../../docs/explanation/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}
	for why, limit := range excuses {
		if !strings.Contains(string(manual), "\n| "+limit+" |") {
			t.Errorf("the excuse %q refers to the limit %q, which the manual does not state", why, limit)
		}
	}
}

func TestPredictionsAreComparedWithTheOutcome(t *testing.T) {
	const loss = "at 60s predicted-power-cut n2\n"
	for name, c := range map[string]struct {
		script string
		want   Predictions
	}{
		"three commands promise a failover": {loss, Predictions{Made: 3}},
		"and the restart of a mirrored VM":  {"guests 1\nmirrored\nat 60s predicted-pull-plug n2\n", Predictions{Made: 6}},
		"a warning comes true":              {"at 20s power-cut n3\n" + loss, Predictions{Made: 1}},
		"a warning does not":                {"at 20s power-cut n3\n" + loss + "at 61s boot n3\n", Predictions{Made: 1, FalseWarnings: 1}},
		"a promise is not kept":             {loss + "at 60100ms power-cut n3\n", Predictions{Made: 3, Wrong: 1}},
	} {
		plan, err := Parse("prefer one n2\n" + c.script + "run 150s")
		if err != nil {
			t.Fatal(err)
		}
		if o := Play(plan, false); o.Predictions != c.want || o.Bad() != (c.want.Wrong > 0) {
			t.Errorf("%s: got %+v, want %+v; %v %s", name, o.Predictions, c.want, o.Broken, o.Stalled)
		}
	}
}
