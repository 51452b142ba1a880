package drain

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

func TestDomainsOfANode(t *testing.T) {
	hangs := errors.New("libvirt hangs")
	for name, c := range map[string]struct {
		foreign, ours error
		want          string
	}{
		"both kinds":   {want: "{[3 7] [dns]} <nil>"},
		"no libvirt":   {foreign: libvirt.ErrNone, want: "{[] []} <nil>"},
		"first query":  {foreign: hangs, want: "{[] []} libvirt hangs"},
		"second query": {ours: hangs, want: "{[] []} libvirt hangs"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, _ := newCloud(t, "")
			s.ListForeign = func(context.Context) ([]string, error) { return []string{"dns"}, c.foreign }
			s.ListDomains = func(context.Context) (libvirt.Domains, error) { return libvirt.Domains{7: true, 3: false}, c.ours }
			s.Call = requeststest.CallItself(s.ServeHolder)
			if got := fmt.Sprint(s.allDomains(t.Context(), accesstest.Root, "n3", requeststest.Ignore)); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

// oneLockedVM is an OpenNebula whose host n3 runs a VM with a lock.
type oneLockedVM struct {
	restart.Cloud
	err error
}

func (o oneLockedVM) Offers(context.Context) ([]oned.Offer, error) {
	return []oned.Offer{{Host: oned.Host{Name: "n3"}}}, o.err
}

func (oneLockedVM) VMs(context.Context) ([]oned.VM, error) {
	return []oned.VM{{ID: 5, State: oned.StateActive, LCM: oned.LCMRunning}}, nil
}

func (oneLockedVM) Details(context.Context, int) (oned.Details, error) {
	return oned.Details{Lock: oned.LockAdmin}, nil
}

func (oneLockedVM) SharedDatastores(context.Context) (map[int]bool, error) { return nil, nil }

func (oneLockedVM) GroupRules(context.Context) (map[int]oned.Rules, error) { return nil, nil }

func TestPredictionNeedsEveryFrontEndThatIsNotStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		var cloud oneLockedVM
		s.Cloud = func(core.ServiceName) (restart.Cloud, error) { return cloud, nil }
		predict := func() (opennebula.Migration, error) {
			return s.predictMigration(t.Context(), accesstest.Root, "n3", requeststest.Ignore)
		}
		if m, err := predict(); err != nil || len(m.Listed) != 1 || len(m.Unmovable) != 1 || m.Unmovable[0].Service != "one" {
			t.Errorf("%+v, %v", m, err)
		}
		cloud.err = accesstest.ErrBroken
		if _, err := predict(); !accesstest.ErrorContains(err, accesstest.ErrBroken.Error()) {
			t.Errorf("without a response: %v", err)
		}
		cluster.SetPhase(core.PhaseStarting)
		if _, err := predict(); !accesstest.ErrorContains(err, "one is not running") {
			t.Errorf("during its start: %v", err)
		}
		cluster.Has.Services["one"] = core.Service{Stopped: true}
		if m, err := predict(); err != nil || len(m.Listed) > 0 {
			t.Errorf("stopped: %+v, %v", m, err)
		}
	})
}

func TestExceptedVMStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		stays, leaves := cloud.Add(3, oned.LCMBoot), cloud.Add(3, oned.LCMBoot)
		moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: time.Second, Except: []int{stays.ID}}, requeststest.Ignore)
		if err != nil || len(moved.Left) != 1 || moved.Left[0].VM != leaves.ID || moved.Left[0].Service != "one" {
			t.Errorf("%+v, %v", moved, err)
		}
	})
}

func (oneLockedVM) Version(context.Context) (string, error) { return "6.10.0", nil }
