package setup

import (
	"errors"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

const documentOfInit = `cluster = "c"
[[node]]
name = "n1"
links = ["10.0.0.1"]
[[node]]
name = "n2"
links = ["10.0.0.2"]
[[node]]
name = "n3"
links = ["10.0.0.3"]
[[service]]
name = "one"
[service.volume]
pool = "keepone"
image = "one"
[service.network]
bridge = "br0"
addresses = ["10.0.0.50/24"]
[[service.probe]]
kind = "tcp"
port = 2633
action = "warn"
`

func TestOpenNebulaIsDiscovered(t *testing.T) {
	silent := func(m *memoryCloud) {
		m.FrontEnds.Client = func(core.ServiceSpec, core.ProbeSpec) (*oned.Client, error) {
			return nil, errors.New("connection refused")
		}
	}
	restored := func(m *memoryCloud) {
		silent(m)
		service := m.cluster.Has.Services["one"]
		service.TurnedBack = core.TurnedBack{Cause: core.TurnRestore}
		m.cluster.Has.Services["one"] = service
	}
	for name, c := range map[string]struct {
		change              func(*memoryCloud)
		hasProbe, isPending bool
	}{
		"it responds":                   {change: func(*memoryCloud) {}, hasProbe: true},
		"it refuses the login":          {change: func(m *memoryCloud) { m.cloud.Refuse = xmlrpc.CodeAuthentication }, hasProbe: true},
		"it is not installed yet":       {change: silent},
		"the upgrade is not finalized":  {change: func(m *memoryCloud) { m.cluster.Has.Level = core.OldestLevel }},
		"a restored volume without one": {change: restored},
		"a restored one is still starting": {hasProbe: true, isPending: true, change: func(m *memoryCloud) {
			restored(m)
			m.files[xmlrpc.AuthFile] = regularFile("600", "oneadmin:secret")
		}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMemoryCloud(t)
			m.Keys = accesstest.Must(pki.Init(t.TempDir(), "n2"))
			m.cluster.Has.Cluster = "c"
			m.cluster.Has.Spec = accesstest.Must(config.Parse(documentOfInit, config.Options{File: "test"}))
			m.cluster.Has.Document = core.Document{Text: documentOfInit, Version: 1}
			delete(m.cluster.Has.Services, "other")
			c.change(m)
			runFor(t, time.Minute, m.discoverFrontEnds)
			state := m.cluster.State()
			hasProbe := state.Spec.Services[0].WithProbes(false).HasLogin()
			isPending := state.Services["one"].TurnedBack.Pending()
			if hasProbe != c.hasProbe || isPending != c.isPending || m.autoSetup().Failure != "" {
				t.Errorf("has the probe: %t, awaits the comparison: %t, %+v", hasProbe, isPending, m.autoSetup())
			}
		})
	}
}
