package setup

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestWhichUnitIsDown(t *testing.T) {
	const gate = "Id=opennebula-gate.service\n"
	for name, c := range map[string]struct{ properties, want string }{
		"it runs":                    {gate + "ActiveState=active\nUnitFileState=enabled", "[]"},
		"it has failed":              {gate + "ActiveState=failed\nUnitFileState=enabled", "[{opennebula-gate.service failed}]"},
		"another unit wants it":      {gate + "ActiveState=inactive\nUnitFileState=disabled\nWantedBy=opennebula.service", "[{opennebula-gate.service inactive}]"},
		"it crashes again and again": {gate + "ActiveState=active\nUnitFileState=enabled\nNRestarts=%[1]d", "[{opennebula-gate.service restarting again and again}]"},
		"it is disabled":             {gate + "ActiveState=inactive\nUnitFileState=disabled", "[]"},
		"it is masked":               {gate + "ActiveState=inactive\nUnitFileState=masked\nWantedBy=opennebula.service", "[]"},
		"it runs once":               {gate + "ActiveState=inactive\nUnitFileState=enabled\nType=oneshot", "[]"},
		"its condition is not met":   {gate + "ActiveState=inactive\nUnitFileState=enabled\nConditionResult=no\nConditionTimestamp=Mon", "[]"},
		"the probes cover oned":      {"Id=opennebula.service\nActiveState=failed\nUnitFileState=enabled", "[]"},
	} {
		var h unitHistory
		var got string
		for reading := range 6 {
			output := fmt.Sprintf(c.properties+"\nReading=%[1]d\n", reading)
			units := accesstest.Must(readUnits(t.Context(), func(context.Context, []string) (int, string, error) { return 0, output, nil }))
			elapsed := time.Duration(reading) * runningUnitsEvery
			got = fmt.Sprint(h.update(units, time.Time{}.Add(elapsed)))
			if elapsed < unitDownAfter && got != "[]" {
				t.Errorf("%s: %s after only %s", name, got, elapsed)
			}
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
