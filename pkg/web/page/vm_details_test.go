package page

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestDetailsOfAVM(t *testing.T) {
	const start, goBack = "Start it", "Migrate the VMs of n1 back"
	for name, c := range map[string]struct {
		change       func(*scene)
		want, button string
	}{
		"it runs": {func(*scene) {}, "it restarts on n3", ""},
		"it is held back": {func(c *scene) {
			put(t, &c.Snapshot, opennebula.CrashedVMs, "one", opennebula.Crashed{
				Down:  []opennebula.Crash{{VM: 2, Machine: "n2", Name: "db1"}},
				Waits: []opennebula.Wait{{For: opennebula.ForOperator, Reason: "it has reached the limit", VMs: []int{2}, NeedsRequest: true}},
			})
		}, "down: it has reached the limit", start},
		"keepone has moved it": {func(c *scene) {
			away := opennebula.Displaced{{Displacement: opennebula.Displacement{Home: "n1", On: "n2"}, VMs: []int{2}}}
			put(t, &c.Snapshot, opennebula.DisplacedVMs, "one", away)
		}, "keepone has moved it from n1", goBack},
	} {
		scene := cloud(t)
		c.change(&scene)
		text := textOfPage(t, scene.view(t, Query{VM: "one 2"}))
		if !strings.Contains(text, c.want) {
			t.Errorf("%s: no %q in %s", name, c.want, text)
		}
		for _, button := range []string{start, goBack} {
			if strings.Contains(text, button) != (button == c.button) {
				t.Errorf("%s: expected the button %q, got %s", name, c.button, text)
			}
		}
	}
}
