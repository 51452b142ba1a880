package replica

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc/rpctest"
	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/test/released"
)

// snapshotFormat makes a member write a snapshot, and returns its format.
func snapshotFormat(t *testing.T, m *member) byte {
	t.Helper()
	if err := m.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(m.dir, "raft", "snapshots", newest(t, m).ID, "state.bin"))
	if err != nil {
		t.Fatal(err)
	}
	return data[len("keepone-state")]
}

// releasedDisk is the Raft directory of a member of a release, with a snapshot and a log after it.
type releasedDisk struct {
	dir         string
	name        core.NodeName
	incarnation string
	state       core.State // as the release has computed it
}

func unpackDisk(t *testing.T, level int) releasedDisk {
	t.Helper()
	d := releasedDisk{dir: t.TempDir(), name: "b"}
	archive := fmt.Sprintf("testdata/disks/level%d.tar.gz", level)
	if out, err := exec.Command("tar", "-xzf", archive, "-C", d.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	incarnation, err := os.ReadFile(filepath.Join(d.dir, "incarnation"))
	if err != nil {
		t.Fatal(err)
	}
	d.incarnation = strings.TrimSpace(string(incarnation))
	snapshot, err := os.ReadFile(filepath.Join(d.dir, "state"))
	if err != nil {
		t.Fatal(err)
	}
	if d.state, err = wire.DecodeSnapshot(snapshot); err != nil {
		t.Fatal(err)
	}
	return d
}

// replay makes the member the only voter, and returns the State after its whole log.
func (d releasedDisk) replay(t *testing.T) core.State {
	t.Helper()
	state, err := Recover(Options{Self: d.name, Incarnation: d.incarnation, DataDir: d.dir})
	if err != nil {
		t.Fatal(err)
	}
	data, err := wire.EncodeSnapshot(state)
	if err != nil {
		t.Fatal(err)
	}
	if state, err = wire.DecodeSnapshot(data); err != nil { // an empty list may have become nil
		t.Fatal(err)
	}
	return state
}

// TestReleasedDisksOpenAndFinalize: the disk of each released level leads to the State that the release has computed. Below
// core.OldestLevel the daemon then commits nothing but the Finalize. docs/dev/formats.md explains how to change a format.
func TestReleasedDisksOpenAndFinalize(t *testing.T) {
	ids := identities(t, 2)
	for _, level := range released.Levels() {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			disk := unpackDisk(t, level)
			before := disk.replay(t)
			if !reflect.DeepEqual(before, disk.state) || before.Level != level || !marked(before, 4) {
				t.Fatalf("got:  %+v\nwant: %+v", before, disk.state)
			}
			ids[disk.name].Incarnation = disk.incarnation
			synctest.Test(t, func(t *testing.T) {
				c := &cluster{t: t, net: rpctest.New(), nodes: map[core.NodeName]*member{}, ids: ids, begin: time.Now()}
				finalizeDisk(t, c, disk)
				time.Sleep(20 * time.Second) // Raft's and TLS's last timers
			})
			after := disk.replay(t)
			if after.Level != core.Level || !marked(after, 99) || len(after.Nodes) != len(before.Nodes) {
				t.Errorf("after the Finalize: %+v", after)
			}
			for _, table := range []core.TableName{"web-tokens", "backups", core.TableDeliveries} {
				if was, is := before.Rows(table), after.Rows(table); !reflect.DeepEqual(was, is) && len(was)+len(is) > 0 {
					t.Errorf("the table %s was %+v, and is %+v", table, was, is)
				}
			}
		})
	}
}

// finalizeDisk runs a member on the disk, and finalizes the upgrade.
func finalizeDisk(t *testing.T, c *cluster, disk releasedDisk) {
	t.Helper()
	m := c.start(disk.name, disk.dir, nil)
	defer c.stop(m)
	defer time.Sleep(time.Second) // Raft never answers a barrier that is applied at the moment of its shutdown
	c.leader()
	m.opts.CheckOnLeader = func(command core.Command) error { // the other members don't run, and so send no reports
		state := m.State()
		return core.CheckProposal(&state, command)
	}
	if _, err := m.Propose(t.Context(), mark(98)); errors.Is(err, core.ErrTooOld) != disk.state.IsTooOld() {
		t.Errorf("a command before the Finalize: %v", err)
	}
	if outcome, err := m.Propose(t.Context(), core.Finalize{Level: core.Level}); outcome != core.Done {
		t.Fatal(err)
	}
	mustPropose(t, m, 99)
	if got := snapshotFormat(t, m); got != 2 {
		t.Errorf("the snapshot has format %d", got)
	}
}

// TestFollowerProposesNothingInAnOldCluster: its leader may run a version that would commit anything.
func TestFollowerProposesNothingInAnOldCluster(t *testing.T) {
	runAt(t, 3, core.OldestLevel-1, func(t *testing.T, c *cluster) {
		c.leader().opts.CheckOnLeader = nil
		if outcome, err := c.follower().Propose(t.Context(), mark(1)); outcome != core.Refused || !errors.Is(err, core.ErrTooOld) {
			t.Errorf("before the Finalize: %v", err)
		}
		if outcome, err := c.follower().Propose(t.Context(), core.Finalize{Level: core.Level}); outcome != core.Done {
			t.Fatal(err)
		}
		mustPropose(t, c.follower(), 2)
	})
}
