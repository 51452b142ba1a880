package replica

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
)

func emptyLog(dir string) error { return os.Truncate(filepath.Join(dir, "raft", "raft.db"), 0) }

func TestMemberWithoutItsLogDoesNotStart(t *testing.T) {
	for name, lose := range map[string]func(dir string) error{
		"raft is removed":  func(dir string) error { return os.RemoveAll(filepath.Join(dir, "raft")) },
		"raft.db is empty": emptyLog,
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) {
				mustPropose(t, c.leader(), 1)
				dir := c.kill("b").dir
				if err := os.Remove(logMarker(dir)); err != nil { // as an older version has left the node
					t.Fatal(err)
				}
				c.start("b", dir, nil)
				c.kill("b")
				if err := lose(dir); err != nil {
					t.Fatal(err)
				}
				for range 2 { // systemd starts it again
					if _, err := c.tryStart("b", dir, nil); !errors.Is(err, ErrDisk) || !strings.Contains(err.Error(), "keepone reset") {
						t.Fatalf("started with %v", err)
					}
				}
				if err := pki.Remove(dir); err != nil {
					t.Fatal(err)
				}
				c.ids["b"] = onNewDisk(c, "b", "after-reset")
				b := c.start("b", dir, nil)
				if err := c.leader().AddVoter(t.Context(), "b", b.opts.Incarnation); err != nil {
					t.Fatal(err)
				}
				time.Sleep(15 * time.Second)
				if !marked(b.State(), 1) {
					t.Error("it has not caught up after it has joined again")
				}
			})
		})
	}
}

func TestNewMemberRestartsBeforeItsFirstEntry(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		c.ids["b"] = onNewDisk(c, "b", "not-added-yet")
		dir := t.TempDir()
		for range 2 {
			c.kill("b")
			c.start("b", dir, nil)
		}
	})
}

func TestRecoverFromASnapshotAlone(t *testing.T) {
	run(t, 1, func(t *testing.T, c *cluster) {
		snapshots(t, c.leader(), 1)
		time.Sleep(time.Second)
		m := c.kill("a")
		if err := emptyLog(m.dir); err != nil {
			t.Fatal(err)
		}
		if _, err := c.tryStart("a", m.dir, nil); !errors.Is(err, ErrDisk) {
			t.Fatalf("started with %v", err)
		}
		if _, err := Recover(m.opts); err != nil {
			t.Fatal(err)
		}
		m = c.start("a", m.dir, nil)
		mustPropose(t, m, 5)
		if !marked(m.State(), 0) {
			t.Error("the snapshot's State is lost")
		}
	})
}
