package backup

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"
)

func (d *target) mustEncrypt(key string) {
	d.t.Helper()
	err := Encrypt(d.t.Context(), d.Path, key, func(Backup) {})
	if err == nil {
		d.Directory, err = Open(d.Path, key)
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

// TestInterruptedConversion: the directory works at each stage, and the chain continues.
func TestInterruptedConversion(t *testing.T) {
	for stopAt := 1; stopAt <= 4; stopAt++ {
		d, key := newTargetWith(t, ""), newKey(t)
		for range 3 {
			d.mustBackUp(DefaultPolicy)
		}
		stale := d.Directory
		ctx, cancel := context.WithCancel(t.Context())
		err := d.convert(ctx, key, func(b Backup) { // without the removal of the plain files
			if b.Number == stopAt {
				cancel()
			}
		})
		cancel()
		if err == nil {
			d.Directory, err = Open(d.Path, key)
		}
		if got := d.restored(time.Time{}); got != "123" || errors.Is(err, context.Canceled) != (stopAt <= 3) {
			t.Fatalf("stopped at %d: restored %q, %v", stopAt, got, err)
		}
		d.mustBackUp(DefaultPolicy)
		d.mustEncrypt(key)
		d.expectNoSecrets()
		if plan := d.mustBackUp(DefaultPolicy); plan.Base == "" || d.restored(time.Time{}) != "12345" {
			t.Errorf("stopped at %d: %+v, restored %q", stopAt, plan, d.restored(time.Time{}))
		}
		if _, err := stale.Lock(t.Context(), "one"); !errors.Is(err, ErrBusy) {
			t.Errorf("a backup that opened the plain directory continues: %v", err)
		}
	}
}

func TestConversionKeepsDamage(t *testing.T) {
	d := newTargetWith(t, "")
	for range 3 {
		d.mustBackUp(Policy{})
	}
	if err := errors.Join(os.Truncate(d.file(1), 20), os.Remove(d.file(2))); err != nil {
		t.Fatal(err)
	}
	d.mustEncrypt(newKey(t))
	d.expectNoSecrets()
	if health := d.list().Health(); health.Unusable != 2 || d.restored(time.Time{}) != "1" {
		t.Errorf("%+v", health)
	}
}

func TestNoConversionDuringABackup(t *testing.T) {
	d := newTargetWith(t, "")
	d.mustBackUp(DefaultPolicy)
	unlock, err := d.Lock(t.Context(), "one")
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()
	if err := Encrypt(t.Context(), d.Path, newKey(t), func(Backup) {}); !errors.Is(err, ErrBusy) {
		t.Errorf("during a backup: %v", err)
	}
}

// TestLaterPlainBackupIsNotConverted: nobody knows who has written it.
func TestLaterPlainBackupIsNotConverted(t *testing.T) {
	d, other := newTarget(t), newTargetWith(t, "")
	other.mustBackUp(DefaultPolicy)
	if err := os.CopyFS(d.folder("one"), os.DirFS(other.folder("one"))); err != nil {
		t.Fatal(err)
	}
	d.mustEncrypt(d.Key())
	left, err := d.PlainFiles()
	if got := d.restored(time.Time{}); !strings.Contains(got, "no backup") || len(left) != 1 {
		t.Errorf("restored %q, left %v, %v", got, left, err)
	}
}
