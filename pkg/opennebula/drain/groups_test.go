package drain

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// vmGroup returns a VM group with one role.
func vmGroup(policy, vms, template string) string {
	return fmt.Sprintf("<VM_GROUP><ROLES><ROLE><NAME>db</NAME><POLICY>%s</POLICY><VMS>%s</VMS></ROLE></ROLES><TEMPLATE>%s</TEMPLATE></VM_GROUP>", policy, vms, template)
}

const soft = "<KEEPONE_SOFT>yes</KEEPONE_SOFT>"

func hostsOf(cloud *accesstest.Oned, vms ...*accesstest.VM) string {
	var names []string
	cloud.Change(func() {
		for _, vm := range vms {
			names = append(names, vm.Last().Host)
		}
	})
	return strings.Join(names, " ")
}

func enable(cloud *accesstest.Oned, host int) {
	cloud.Change(func() { cloud.Host(host).State = oned.HostMonitored })
}

func TestVMsWithAffinityMigrateTogether(t *testing.T) {
	accesstest.InBubble(t, "three", func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.AddHost("h4")
		vms := []*accesstest.VM{cloud.Add(3, oned.LCMRunning), cloud.Add(3, oned.LCMRunning), cloud.Add(3, oned.LCMRunning)}
		cloud.VMGroups = vmGroup("AFFINED", "1,2,3", "")
		moved, err := evacuate(t.Context(), s, time.Hour)
		if hosts := slices.Compact(strings.Fields(hostsOf(cloud, vms...))); err != nil || moved.Moved != 3 || len(hosts) != 1 {
			t.Errorf("%+v, %v, and the VMs are on %v", moved, err, hosts)
		}
		if sent := strings.Join(cloud.Taken(), "; "); strings.Contains(sent, "resched") {
			t.Errorf("sent %s", sent)
		}
	})
}

// newPairApart has two anti-affine VMs on the only two hosts that are in use.
func newPairApart(t *testing.T, template string) (s *Server, cloud *accesstest.Oned, leaving *accesstest.VM) {
	s, _, cloud = newCloud(t, "")
	cloud.Host(1).State = oned.HostDisabled
	cloud.Add(2, oned.LCMRunning)
	leaving = cloud.Add(3, oned.LCMRunning)
	cloud.VMGroups = vmGroup("ANTI_AFFINED", "1,2", template)
	return s, cloud, leaving
}

func TestDrainNamesAVMGroupAtOnce(t *testing.T) {
	accesstest.InBubble(t, "hard", func(t *testing.T) {
		s, _, _ := newPairApart(t, "")
		began := time.Now()
		moved, err := evacuate(t.Context(), s, time.Hour)
		if err != nil || len(moved.Left) != 1 || !strings.Contains(moved.Left[0].Reason, "KEEPONE_SOFT") || time.Since(began) > 2*vmsEvery {
			t.Errorf("%+v, %v after %s", moved, err, time.Since(began))
		}
	})
}

func TestSoftRuleIsBrokenForADrainAndRestored(t *testing.T) {
	accesstest.InBubble(t, "soft", func(t *testing.T) {
		s, cloud, vm := newPairApart(t, soft)
		accesstest.InBackground(t, s.KeepRulesRestored)
		accesstest.Must(evacuate(t.Context(), s, time.Hour))
		time.Sleep(time.Hour)
		if host := hostsOf(cloud, vm); host != "n2" {
			t.Fatalf("while n3 is drained, the VM is on %s", host)
		}
		enable(cloud, 3)
		time.Sleep(time.Minute)
		away := opennebula.DisplacedOf(new(s.Cluster.State()), "one")
		if host := hostsOf(cloud, vm); host != "n3" || len(away) > 0 {
			t.Errorf("the VM is on %s, and keepone remembers %v", host, away)
		}
	})
}

func TestFailedRestoreIsNotRepeatedAtOnce(t *testing.T) {
	accesstest.InBubble(t, "soft", func(t *testing.T) {
		s, cloud, vm := newPairApart(t, soft)
		accesstest.Must(evacuate(t.Context(), s, time.Hour))
		cloud.Change(func() { vm.FailsLive = true })
		enable(cloud, 3)
		cloud.Taken()
		accesstest.InBackground(t, s.KeepRulesRestored)
		time.Sleep(restoreAgain + 5*time.Minute)
		accesstest.Expect(t, cloud.Taken(), nil, "vm.migrate 2 3 1 1 -1 0", "vm.migrate 2 3 1 1 -1 0")
	})
}
