package drain

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// drainFor migrates the VMs of n3 for some time, and returns those that are left.
func drainFor(t *testing.T, s *Server, limit time.Duration) []opennebula.VMLeft {
	t.Helper()
	moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: limit}, requeststest.Ignore)
	if err != nil {
		t.Fatal(err)
	}
	return moved.Left
}

// TestDrainNamesTheLock: OpenNebula refuses to migrate a VM with a lock of any level. The drain moves the other VMs,
// and then returns without waiting for the scheduler.
func TestDrainNamesTheLock(t *testing.T) {
	for _, level := range []oned.Lock{oned.LockUse, oned.LockManage, oned.LockAdmin} {
		synctest.Test(t, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			cloud.Add(3, 3)
			cloud.Add(3, 3).Lock = level
			began := time.Now()
			left := drainFor(t, s, time.Hour)
			want := "it is locked (" + level.String() + "), so OpenNebula refuses to migrate it. Run `onevm unlock 2`"
			if len(left) != 1 || !strings.HasPrefix(left[0].Reason, want) || time.Since(began) > time.Minute {
				t.Errorf("%+v after %s", left, time.Since(began))
			}
			if got, want := cloud.Where(), "n2 RUNNING, n3 RUNNING"; got != want {
				t.Errorf("VMs: %s, want %s", got, want)
			}
		})
	}
}

// TestOnlyAStuckVMHasAReason: a roll sends short requests, one after the other. A VM that waits for the scheduler has no
// reason at first, and never the error of an earlier operation.
func TestOnlyAStuckVMHasAReason(t *testing.T) {
	const round = 10 * time.Second
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Hosts[1].State = oned.HostDisabled // so the scheduler moves nothing
		vm := cloud.Add(3, 3)
		vm.Message = "an hour ago: a snapshot has failed"
		for began := time.Now(); time.Since(began) < stuckTimeout-2*round; {
			if left := drainFor(t, s, round); left[0].Reason != "" {
				t.Fatalf("after %s: %q", time.Since(began), left[0].Reason)
			}
		}
		if left := drainFor(t, s, 3*round); !strings.HasPrefix(left[0].Reason, "OpenNebula's scheduler has not moved it for 7") {
			t.Errorf("stuck: %q", left[0].Reason)
		}
		vm.Message = "now: the migration has failed"
		for range 2 {
			if left := drainFor(t, s, round); left[0].Reason != vm.Message {
				t.Errorf("with a new error: %q", left[0].Reason)
			}
		}
		time.Sleep(time.Hour)
		if left := drainFor(t, s, round); left[0].Reason != "" {
			t.Errorf("in the next drain: %q", left[0].Reason)
		}
	})
}

func TestReasonsOfVMsThatDoNotRun(t *testing.T) {
	const boot, migrate, bootFailure = 2, 4, 36
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(3, migrate)
		cloud.Add(3, boot)
		cloud.Add(3, bootFailure).Message = "no such bridge"
		left := drainFor(t, s, time.Minute)
		if left[0].Reason != "" || left[1].Reason != "" || left[2].Reason != "no such bridge" {
			t.Errorf("after a minute: %+v", left)
		}
		left = drainFor(t, s, stuckTimeout)
		if !strings.HasPrefix(left[0].Reason, "its migration has not finished") {
			t.Errorf("a migration that hangs: %+v", left[0])
		}
		cloud.VMs[0].State = oned.StateDone

		left = drainFor(t, s, time.Hour)
		if left[0].Reason != "OpenNebula does not migrate a VM in state BOOT" {
			t.Errorf("a start that hangs: %+v", left[0])
		}
	})
}

// The scheduler of OpenNebula 6 sends one VM to each host in a round, and leaves a message with the others.
func TestVMThatWaitsForTheSchedulersNextRoundHasNoReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(3, 3)
		second := cloud.Add(3, 3)
		second.Unplaceable = "Cannot dispatch VM to any Host"
		if left := drainFor(t, s, schedulerRounds-5*time.Second); len(left) != 1 || left[0].Reason != "" {
			t.Errorf("before the next round: %+v", left)
		}
		if left := drainFor(t, s, 2*schedulerRounds); len(left) != 1 || left[0].Reason != second.Unplaceable {
			t.Errorf("after two rounds: %+v", left)
		}
	})
}
