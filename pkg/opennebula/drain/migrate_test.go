package drain

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

func TestHowAVMLeaves(t *testing.T) {
	const toN2, byScheduler = "vm.migrate 1 2 1 1 -1 0", "vm.action resched 1"
	const vdcWithN3 = "<VDC><GROUPS><ID>100</ID></GROUPS><HOSTS><HOST><HOST_ID>3</HOST_ID></HOST></HOSTS></VDC>"
	for name, c := range map[string]struct {
		change func(*accesstest.Oned, *accesstest.VM)
		want   []string
	}{
		"live": {func(*accesstest.Oned, *accesstest.VM) {}, []string{toN2}},
		"the live migration fails": {
			func(_ *accesstest.Oned, vm *accesstest.VM) { vm.FailsLive = true }, []string{toN2, byScheduler},
		},
		"the VDC of its group lacks the other host": {
			func(o *accesstest.Oned, vm *accesstest.VM) { o.VDCs, vm.Tenant = vdcWithN3, 100 }, []string{byScheduler},
		},
		"that VDC is of another group": {
			func(o *accesstest.Oned, vm *accesstest.VM) { o.VDCs, vm.Tenant = vdcWithN3, 101 }, []string{toN2},
		},
		"the other host has just booted": {func(o *accesstest.Oned, _ *accesstest.VM) {
			o.Host(2).State = oned.HostInit
			time.AfterFunc(time.Minute, func() { o.Change(func() { o.Host(2).State = oned.HostMonitored }) })
		}, []string{toN2}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			cloud.Host(3).State = oned.HostDisabled
			c.change(cloud, cloud.Add(3, oned.LCMRunning))
			var said []string
			order := vmOrder{Service: "one", Node: "n3", For: time.Hour}
			moved, err := s.moveVMsHere(t.Context(), "root", order, func(text string) { said = append(said, text) })
			accesstest.Expect(t, cloud.Taken(), err, c.want...)
			isTold := strings.Contains(strings.Join(said, "\n"), "vm1 can't migrate live")
			if moved.Moved != 1 || isTold != slices.Contains(c.want, byScheduler) {
				t.Errorf("%+v, with the progress %q", moved, said)
			}
		})
	}
}

func TestOnlyAFewVMsMigrateAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		const vms = 3 * plannedAtOnce
		for range vms {
			cloud.Add(3, oned.LCMRunning)
		}
		most := 0
		order := vmOrder{Service: "one", Node: "n3", For: time.Hour}
		moved, err := s.moveVMsHere(t.Context(), "root", order, func(string) { most = max(most, strings.Count(cloud.Where(), "MIGRATE")) })
		if err != nil || moved.Moved != vms || most != liveAtOnce {
			t.Errorf("%+v, %v, with up to %d at once", moved, err, most)
		}
	})
}

// OpenNebula would start the VM on the new host, beside a copy that may still run (I3).
func TestVMThatHasBecomeUnknownIsNotMigrated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		vm := cloud.Add(3, oned.LCMRunning)
		e := newEvacuation(s)
		leaving := accesstest.Must(e.listVMs(t.Context()))
		cloud.Change(func() { vm.LCM = oned.LCMUnknown })
		err := e.migrateLive(t.Context(), leaving[0], restart.LiveTarget{From: "n3", Host: 2})
		accesstest.Expect(t, cloud.Taken(), err)
	})
}

// The scheduler would start it a second time, too (I3).
func TestUnknownVMIsNotLeftToTheScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Host(2).State = oned.HostDisabled
		cloud.Host(3).State = oned.HostDisabled
		cloud.Add(3, oned.LCMUnknown)
		_, err := evacuate(t.Context(), s, time.Hour)
		accesstest.Expect(t, cloud.Taken(), err)
	})
}
