//go:build lab

package place

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) { return func() {}, nil }))
}

const volume = "rbd/one"

// volumeTest backs a real image up, changes it, and restores it with Ceph's own tools.
type volumeTest struct {
	t     *testing.T
	ceph  cephcli.Client
	store backup.Store
	now   time.Time
}

func (v *volumeTest) rbd(args ...string) []byte {
	v.t.Helper()
	out, err := v.ceph.RBD(v.t.Context(), args...)
	if err != nil {
		v.t.Fatalf("rbd %v: %v", args, err)
	}
	return out
}

func (v *volumeTest) change(pattern string) {
	v.t.Helper()
	v.rbd("bench", "--io-type", "write", "--io-size", "16K", "--io-total", "512K", "--io-threads", "1", "--io-pattern", pattern, volume)
}

func (v *volumeTest) list() backup.List {
	v.t.Helper()
	list, err := v.store.List(v.t.Context(), "one")
	if err != nil {
		v.t.Fatal(err)
	}
	return list
}

// backUp makes the next backup. fail, if not nil, is the error of the export after some bytes.
func (v *volumeTest) backUp(policy backup.Policy, fail error) (backup.Backup, error) {
	v.t.Helper()
	ctx := v.t.Context()
	unlock, err := v.store.Lock(ctx, "one")
	if err != nil {
		v.t.Fatal(err)
	}
	defer unlock()
	snapshots, err := v.ceph.Snapshots(ctx, volume)
	if err != nil {
		v.t.Fatal(err)
	}
	plan := v.list().Next(v.store.Ident(), snapshots, policy)
	for _, name := range plan.Unused {
		v.rbd("snap", "rm", "--no-progress", volume+"@"+name)
	}
	v.rbd("snap", "create", "--no-progress", volume+"@"+plan.Snapshot)
	v.now = v.now.Add(time.Hour)
	done, err := v.store.Write(ctx, backup.Backup{Service: "one", Number: plan.Number, Time: v.now, Snapshot: plan.Snapshot, Base: plan.Base, Image: volume},
		func(ctx context.Context, to io.Writer) error {
			if fail != nil {
				var all bytes.Buffer
				_ = v.ceph.ExportDiff(ctx, volume, plan.Base, plan.Snapshot, &all)
				_, _ = to.Write(all.Bytes()[:all.Len()/2])
				return fail
			}
			return v.ceph.ExportDiff(ctx, volume, plan.Base, plan.Snapshot, to)
		}, func(backup.Progress) {})
	if err == nil && plan.Base != "" {
		v.rbd("snap", "rm", "--no-progress", volume+"@"+plan.Base)
	}
	return done, err
}

// restored returns the content of the image that a chain leads to.
func (v *volumeTest) restored(at time.Time) []byte {
	v.t.Helper()
	chain, err := v.list().At(at)
	if err != nil {
		v.t.Fatal(err)
	}
	var image memory
	if err := backup.Restore(v.t.Context(), v.store, chain, &image, func(backup.Backup, backup.Progress) {}); err != nil {
		v.t.Fatal(err)
	}
	return image
}

type memory []byte

func (m *memory) Resize(size uint64) error {
	*m = append(*m, make([]byte, max(0, int(size)-len(*m)))...)[:size]
	return nil
}
func (m *memory) WriteAt(p []byte, off int64) (int, error) { return copy((*m)[off:], p), nil }
func (m *memory) Zero(off, length int64) error {
	clear((*m)[off : off+length])
	return nil
}

// TestPlaces makes full and incremental backups in each place, interrupts one, and restores them.
func TestPlaces(t *testing.T) {
	cluster, err := cephtest.Start(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cluster.Stop() })
	settings := cluster.Client("ha")
	own := cephcli.Client{Conf: settings.Conf, Keyring: settings.Keyring, User: settings.User}
	secret := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(secret, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("RESTIC_CACHE_DIR", t.TempDir())
	key, err := backup.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for name, p := range map[string]core.BackupPlace{
		"directory": {To: filepath.Join(t.TempDir(), "backups"), Key: key},
		"image":     {To: "rbd:rbd/one-backup"},
		"restic":    {To: "restic:" + filepath.Join(t.TempDir(), "repository"), PasswordFile: secret},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath("restic"); err != nil && name == "restic" {
				t.Skip("restic is not installed")
			}
			if _, err := Open(t.Context(), p, own); err == nil || !strings.Contains(Explain(p, err), "contains no keepone backups") {
				t.Errorf("a place that is not prepared: %v", err)
			}
			v := &volumeTest{t: t, ceph: own, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
			v.rbd("create", "--size", "8", "--image-feature", "layering,exclusive-lock", volume)
			t.Cleanup(func() {
				_, _ = own.RBD(context.Background(), "snap", "purge", "--no-progress", volume)
				_, _ = own.RBD(context.Background(), "rm", "--no-progress", volume)
			})
			if v.store, err = Prepare(t.Context(), p, own, "one"); err != nil {
				t.Fatal(err)
			}
			if again, err := Prepare(t.Context(), p, own, "one"); err != nil || again.Ident() != v.store.Ident() {
				t.Errorf("prepared twice: %v", err)
			}
			v.run(Policy(p, backup.Policy{FullAfter: 2, Keep: 1}))
		})
	}
	if _, err := Prepare(t.Context(), core.BackupPlace{To: "rbd:rbd/other"}, own, "one"); err != nil {
		t.Error(err)
	}
	if _, err := own.RBD(t.Context(), "create", "--size", "8", volume); err != nil {
		t.Fatal(err)
	}
	if _, err := Prepare(t.Context(), core.BackupPlace{To: "rbd:" + volume}, own, "one"); err == nil || !strings.Contains(err.Error(), "not a backup image") {
		t.Errorf("a volume as the place: %v", err)
	}
}

func (v *volumeTest) run(policy backup.Policy) {
	v.t.Helper()
	t := v.t
	states := map[time.Time][]byte{}
	v.rbd("bench", "--io-type", "write", "--io-size", "1M", "--io-total", "8M", "--io-threads", "1", "--io-pattern", "seq", volume)
	interrupted := errors.New("interrupted")
	for i := range 5 {
		v.change([]string{"seq", "rand"}[i%2])
		switch i {
		case 1:
			v.rbd("snap", "create", "--no-progress", volume+"@monday")
		case 3: // a rollback changes the volume too
			v.rbd("snap", "rollback", "--no-progress", volume+"@monday")
		}
		if i == 3 {
			before := v.list()
			if _, err := v.backUp(policy, interrupted); !errors.Is(err, interrupted) {
				t.Errorf("an interrupted backup: %v", err)
			}
			if after := v.list(); !slices.Equal(before, after) {
				t.Errorf("an interrupted backup left %+v", after)
			}
			v.change("rand")
		}
		done, err := v.backUp(policy, nil)
		if err != nil {
			t.Fatal(err)
		}
		if i > 0 && i < 3 && (done.Full() || done.Size > 1<<20) {
			t.Errorf("backup %d has %d bytes", i+1, done.Size)
		}
		states[done.Time] = v.rbd("export", "--no-progress", volume+"@"+done.Snapshot, "-")
	}
	for at, want := range states {
		if !bytes.Equal(v.restored(at), want) {
			t.Errorf("the backup of %s differs from the volume", at)
		}
	}
	if err := v.store.Remove(t.Context(), v.list().Expired(policy)); err != nil {
		t.Fatal(err)
	}
	lists, err := v.store.All(t.Context())
	if err != nil || len(lists) != 1 || len(lists[0]) == 0 || len(lists[0]) > 3 {
		t.Errorf("kept %+v, %v", lists, err)
	}
	if last := v.list(); !bytes.Equal(v.restored(time.Time{}), states[last[len(last)-1].Time]) {
		t.Error("the newest backup differs from the volume")
	}
	v.findDamage(policy)
}

// verify reads the backups that are due after a month, and returns their health according to the stored manifests.
func (v *volumeTest) verify() backup.Health {
	v.t.Helper()
	v.now = v.now.AddDate(0, 1, 0)
	backup.Verifier{
		Store: v.store, Now: v.now, Begin: func(backup.Backup) {}, Progress: func(backup.Progress) {},
		Failed: func(b backup.Backup, err error) { v.t.Errorf("verify backup %d: %v", b.Number, err) },
		Original: func(b backup.Backup) backup.Export {
			return func(ctx context.Context, to io.Writer) error {
				return v.ceph.ExportDiff(ctx, volume, "", b.Snapshot, to)
			}
		},
	}.Run(v.t.Context(), v.list())
	return v.list().Health()
}

// findDamage damages what is stored. The verification finds that, and the next backup is a full one.
func (v *volumeTest) findDamage(policy backup.Policy) {
	v.t.Helper()
	before := len(v.list())
	if health := v.verify(); health.Unusable != 0 || len(v.list()) != before || v.list()[before-1].Verified.IsZero() {
		v.t.Fatalf("intact backups: %+v, %+v", health, v.list())
	}
	switch store := v.store.(type) {
	case image: // the next backup inherits the write
		diff := binary.LittleEndian.AppendUint64([]byte("rbd diff v1\ns"), 8<<20)
		diff = binary.LittleEndian.AppendUint64(append(diff, 'w'), 0)
		diff = append(binary.LittleEndian.AppendUint64(diff, 7), "damaged"+"e"...)
		if err := v.ceph.ImportDiff(v.t.Context(), store.name, bytes.NewReader(diff)); err != nil {
			v.t.Fatal(err)
		}
		if _, err := v.backUp(policy, nil); err != nil {
			v.t.Fatal(err)
		}
	case repository:
		v.damageLargest(filepath.Join(store.restic.At, "data", "*", "*"))
	case backup.Directory:
		v.damageLargest(filepath.Join(store.Path, "one", "*"))
	}
	if health := v.verify(); !health.NewestIsLost {
		v.t.Fatalf("damaged backups: %+v", health)
	}
	if plan := v.list().Next(v.store.Ident(), []string{v.list()[len(v.list())-1].Snapshot}, backup.DefaultPolicy); plan.Base != "" {
		v.t.Errorf("after damage: %+v", plan)
	}
}

func (v *volumeTest) damageLargest(pattern string) {
	v.t.Helper()
	paths, _ := filepath.Glob(pattern)
	var largest string
	var content []byte
	for _, path := range paths {
		if data, _ := os.ReadFile(path); len(data) > len(content) {
			largest, content = path, data
		}
	}
	content[len(content)/2]++
	if err := errors.Join(os.Chmod(largest, 0o600), os.WriteFile(largest, content, 0o600)); err != nil {
		v.t.Fatal(err)
	}
}
