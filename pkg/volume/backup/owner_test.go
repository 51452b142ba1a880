package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
)

// history plans and expires backups without storing them.
type history struct {
	list      List
	snapshots map[string][]string // of each volume
}

func (h *history) backUp(volume string, policy Policy) {
	plan := h.list.Next("abcdefgh", h.snapshots[volume], policy)
	h.snapshots[volume] = []string{plan.Snapshot}
	h.list = append(h.list, Backup{Number: plan.Number, Snapshot: plan.Snapshot, Base: plan.Base, Volume: volume})
	expired := h.list.Expired(policy)
	h.list = slices.DeleteFunc(h.list, func(b Backup) bool { return slices.Contains(expired, b) })
}

func TestFullBackupsOutOfTurnKeepTheHistory(t *testing.T) {
	restore := func(h *history) {
		clear(h.snapshots)
		h.backUp("production", DefaultPolicy)
	}
	for name, event := range map[string]func(*history){
		"two restores":   func(h *history) { restore(h); restore(h) },
		"another volume": func(h *history) { h.backUp("test", DefaultPolicy); h.backUp("production", DefaultPolicy) },
	} {
		h := &history{snapshots: map[string][]string{}}
		for range 25 {
			h.backUp("production", DefaultPolicy)
		}
		event(h)
		if len(h.list) != 27 {
			t.Errorf("%s: %d of 27 backups are left", name, len(h.list))
		}
		for range 200 {
			h.backUp("production", DefaultPolicy)
			if n := len(h.list); n < 27 || n > 62 {
				t.Fatalf("%s: later there are %d backups", name, n)
			}
		}
	}
}

func TestClaimKeepsTheLastChain(t *testing.T) {
	h, policy := &history{snapshots: map[string][]string{}}, Policy{FullAfter: 6, Keep: 1}
	for _, volume := range []string{"old", "old", "new"} {
		h.backUp(volume, policy)
	}
	if len(h.list) != 3 {
		t.Errorf("kept %+v", h.list)
	}
}

func TestOwnerIsThatOfTheNewestBackup(t *testing.T) {
	list := List{{Cluster: "lost", Volume: "old"}, {Cluster: "rebuilt", Volume: "new"}, {ImageSize: 1}} // the last one by 0.5.0
	if err := errors.Join(list.CheckCluster("rebuilt"), list.CheckVolume(t.Context(), nil, "new"), List{}.CheckCluster("any")); err != nil {
		t.Error(err)
	}
	if err := list.CheckCluster("lost"); !errors.Is(err, ErrForeign) {
		t.Errorf("another cluster: %v", err)
	}
	if err := list.CheckVolume(t.Context(), nil, "old"); !errors.Is(err, ErrForeign) {
		t.Errorf("another volume: %v", err)
	}
}

const testUUID = "30313233-3435-3637-3839-616263646566"

func exportOf(snapshot string, changes ...change) Export {
	return func(_ context.Context, w io.Writer) error {
		_, err := w.Write(diffOf("", snapshot, 1<<20, changes...))
		return err
	}
}

func TestIdentify(t *testing.T) {
	for name, c := range map[string]struct {
		changes []change
		want    string
	}{
		"xfs":   {[]change{{data: "XFSB"}, {at: 32, data: "0123456789abcdef"}, {at: 4096, data: "more"}}, testUUID},
		"ext4":  {[]change{{at: 1080, data: "\x53\xef"}, {at: 1128, data: "0123456789abcdef"}}, testUUID},
		"wiped": {[]change{{zeros: 4096}, {at: 8192, data: "rest"}}, noFileSystem},
	} {
		if got, err := Identify(t.Context(), exportOf("s", c.changes...)); err != nil || got != c.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// TestOwnerOfOlderBackups: their manifests name no volume.
func TestOwnerOfOlderBackups(t *testing.T) {
	d := newTargetWith(t, "")
	if err := os.Mkdir(d.folder("one"), 0o700); err != nil {
		t.Fatal(err)
	}
	export := exportOf("s", change{data: "XFSB"}, change{at: 32, data: "0123456789abcdef"})
	if _, err := d.Write(t.Context(), Backup{Service: "one", Number: 1, Snapshot: "s"}, export, func(Progress) {}); err != nil {
		t.Fatal(err)
	}
	if err := d.list().CheckVolume(t.Context(), d, testUUID); err != nil {
		t.Error(err)
	}
	if err := d.list().CheckVolume(t.Context(), d, "other"); !errors.Is(err, ErrForeign) {
		t.Errorf("another volume: %v", err)
	}
}
