package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// changeByte changes a byte near the end of a backup's file, and returns the function that repairs it.
func (d *target) changeByte(i int) (repair func()) {
	path := d.file(i)
	intact := mustRead(d.t, path)
	changed := slices.Clone(intact)
	changed[len(changed)-2]++
	mustWrite(d.t, path, changed)
	return func() { mustWrite(d.t, path, intact) }
}

// verify returns the list after a verification, and the numbers of the backups that were read.
func (d *target) verify(store Source, now time.Time, all bool) (list List, read []int) {
	list = Verifier{
		Store: store, Now: now, All: all, Original: func(Backup) Export { return nil },
		Begin: func(b Backup) { read = append(read, b.Number) }, Progress: func(Progress) {}, Failed: func(Backup, error) {},
	}.Run(d.t.Context(), d.list())
	return list, read
}

func TestFailedRestoreEndsTheChain(t *testing.T) {
	for _, key := range []string{"", newKey(t)} {
		d := newTargetWith(t, key)
		d.mustBackUp(DefaultPolicy)
		d.mustBackUp(DefaultPolicy)
		d.changeByte(0)
		if got := d.restored(time.Time{}); !strings.Contains(got, "damaged") {
			t.Errorf("restored %q", got)
		}
		if health := d.list().Health(); health.Unusable != 2 || !health.NewestIsLost {
			t.Errorf("%+v", health)
		}
		if plan := d.mustBackUp(DefaultPolicy); plan.Base != "" || d.restored(time.Time{}) != "123" || d.list().Health().NewestIsLost {
			t.Errorf("%+v", plan)
		}
	}
}

func TestOldBackupsAreVerifiedAgain(t *testing.T) {
	const day = 24 * time.Hour
	d := newTarget(t)
	for range 3 {
		d.mustBackUp(DefaultPolicy)
	}
	repair := d.changeByte(1)
	for _, step := range []struct {
		after    time.Duration
		read     []int
		unusable int
	}{
		{after: day},
		{after: 5 * day, read: []int{1}},
		{after: 6 * day, read: []int{2}, unusable: 2},
		{after: 6 * day, unusable: 2},
		{after: -365 * day, read: []int{1, 2, 3}, unusable: 2}, // their dates are in the future
	} {
		_, read := d.verify(d, d.now.Add(step.after), false)
		if health := d.list().Health(); !slices.Equal(read, step.read) || health.Unusable != step.unusable {
			t.Errorf("after %s: read %v, %+v", step.after, read, health)
		}
	}
	repair()
	if _, read := d.verify(d, d.now, true); len(read) != 3 || d.restored(time.Time{}) != "123" {
		t.Errorf("after a repair: read %v, %+v", read, d.list().Health())
	}
}

// unreachable is a directory whose files can't be read at the moment.
type unreachable struct{ Directory }

func (u unreachable) Read(_ context.Context, b Backup) (io.ReadCloser, error) {
	file, err := os.ReadFile(filepath.Join(u.folder(b.Service), b.File))
	if err != nil {
		return nil, err
	}
	content, err := u.content(io.MultiReader(strings.NewReader(string(file[:len(file)-5])), failing{errors.New("timed out")}))
	return io.NopCloser(content), err
}

// TestReadErrorIsNoDamage: no backup builds on what can't be read, but a later restore may use it.
func TestReadErrorIsNoDamage(t *testing.T) {
	d := newTarget(t)
	d.mustBackUp(DefaultPolicy)
	if err := Restore(t.Context(), unreachable{d.Directory}, d.list(), &memory{}, func(Backup, Progress) {}); err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("restore: %v", err)
	}
	list, _ := d.verify(unreachable{d.Directory}, d.now, true)
	if plan := list.Next(d.ID, d.snaps, DefaultPolicy); plan.Base != "" || d.restored(time.Time{}) != "1" {
		t.Errorf("%+v, restored %q", plan, d.restored(time.Time{}))
	}
}

func TestFilesOfOthersAreIgnored(t *testing.T) {
	for _, key := range []string{"", newKey(t)} {
		d := newTargetWith(t, key)
		d.mustBackUp(DefaultPolicy)
		for name, content := range map[string]string{"large": strings.Repeat(" ", 1<<20), "2026-report": "{}", "other": `{"format": 7}`} {
			mustWrite(t, filepath.Join(d.folder("one"), name+d.layout.manifestEnd), []byte(content))
		}
		if err := os.Mkdir(filepath.Join(d.folder("one"), "folder"+d.layout.manifestEnd), 0o700); err != nil {
			t.Fatal(err)
		}
		if plan := d.mustBackUp(DefaultPolicy); plan.Base == "" || plan.Number != 2 || d.list().Health().Unusable != 0 {
			t.Errorf("%+v, %+v", plan, d.list())
		}
		mustWrite(t, d.manifestFile(1), make([]byte, 1<<20))
		if list := d.list(); !strings.Contains(list[1].Problem, "is damaged") {
			t.Errorf("with a manifest of its own that is too large: %+v", list)
		}
	}
}
