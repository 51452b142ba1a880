package setup

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestDoctorFailsIfADatastoreUsesThePoolOfTheVolume(t *testing.T) {
	for name, c := range map[string]struct {
		datastore string
		level     int
		isOK      bool
		text      string
	}{
		"a pool of its own":       {"one", core.Level, true, "no datastore of OpenNebula uses the pool keepone"},
		"a shared pool":           {"keepone", core.Level, false, "Move the volume to a pool of its own"},
		"the holder may be older": {"one", core.OldestLevel, true, "not compared"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMonitored(t)
				m.cluster.Has.Tables = nil // the check does not depend on the setup
				m.cluster.Has.Level = c.level
				m.cluster.Has.Spec.Services[0].Volume.Pool = "keepone"
				m.cloud.CephPool = c.datastore
				lines := m.doctorPools(t.Context())
				if len(lines) == 0 || lines[0].OK != c.isOK || !strings.Contains(lines[0].Text, c.text) {
					t.Errorf("%+v", lines)
				}
			})
		})
	}
}
