package replica

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestUnreadableSnapshot: a log that begins after the newest snapshot is useless without it. The
// error of the start must say so, and what to do.
func TestUnreadableSnapshot(t *testing.T) {
	for name, row := range map[string]struct {
		snapshots int
		// part of the newest snapshot that is damaged; empty: a newer version wrote it
		rots  string
		want  error
		words string
	}{
		"the only one":                    {1, "state.bin", ErrDisk, "keepone reset"},
		"the newer of two":                {2, "state.bin", ErrDisk, "keepone reset"},
		"the newer of two, not listed":    {2, "meta.json", ErrDisk, "keepone reset"},
		"the package was taken back here": {1, "", ErrHalt, "install the version of the other nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) {
				m := c.leader()
				snapshots(t, m, row.snapshots)
				c.kill(m.opts.Self)
				if row.rots == "" {
					writeNewer(t, m)
				} else if err := os.WriteFile(filepath.Join(m.dir, "raft", "snapshots", newest(t, m).ID, row.rots), []byte("rot"), 0o600); err != nil {
					t.Fatal(err)
				}
				_, err := c.tryStart(m.opts.Self, m.dir, nil)
				if !errors.Is(err, row.want) || !strings.Contains(err.Error(), row.words) || errors.Is(err, ErrDisk) != (row.want == ErrDisk) {
					t.Errorf("started with %v", err)
				}
			})
		})
	}
}

// snapshots makes a leader write that many snapshots, and keep only one log entry after them.
func snapshots(t *testing.T, m *member, count int) {
	t.Helper()
	rc := m.raft.ReloadableConfig()
	rc.TrailingLogs = 0
	if err := m.raft.ReloadConfig(rc); err != nil {
		t.Fatal(err)
	}
	for i := range count {
		mustPropose(t, m, i)
		if err := m.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
	mustPropose(t, m, count)
}

func snapshotsOf(t *testing.T, m *member) *raft.FileSnapshotStore {
	t.Helper()
	store, err := raft.NewFileSnapshotStore(filepath.Join(m.dir, "raft"), 2, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func newest(t *testing.T, m *member) *raft.SnapshotMeta {
	t.Helper()
	list, err := snapshotsOf(t, m).List()
	if err != nil || len(list) == 0 {
		t.Fatalf("snapshots %v: %v", list, err)
	}
	return list[0]
}

// writeNewer replaces the newest snapshot by one with a higher level.
func writeNewer(t *testing.T, m *member) {
	t.Helper()
	last := newest(t, m)
	sink, err := snapshotsOf(t, m).Create(last.Version, last.Index+1, last.Term, last.Configuration, last.ConfigurationIndex, m.trans)
	if err != nil {
		t.Fatal(err)
	}
	state := m.State()
	state.Level = core.Level + 1
	if err := errors.Join(snapshot{state}.Persist(sink), os.RemoveAll(filepath.Join(m.dir, "raft", "snapshots", last.ID))); err != nil {
		t.Fatal(err)
	}
}
