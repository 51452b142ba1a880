//go:build cgo && lab

package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
	"github.com/keepone-ha/keepone/pkg/volume"
)

func rbdTool(t *testing.T, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second) // not t.Context(), because clean-ups call it too
	defer cancel()
	if out, err := cluster.Run(ctx, "rbd", args...); err != nil {
		t.Fatalf("rbd %v: %v %s", args, err, out)
	}
}

func keyringOf(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestBad causes one failure at a time. Each is reported with its code and text, within the time
// limit, and nothing is left on the node.
func TestBad(t *testing.T) {
	good := newVolume(t)
	path := cephtest.Pool + "/" + good.Image
	for _, test := range []struct {
		name   string
		code   fault.Code
		words  string
		change func(t *testing.T, n *node, plan *helper.Plan)
	}{
		{"image missing", fault.CodeImageMissing, "keepone volume create", func(_ *testing.T, _ *node, p *helper.Plan) {
			p.Volume.Spec.Image = "none"
		}},
		{"image of size 0", fault.CodeImageEmpty, "size 0", func(t *testing.T, _ *node, p *helper.Plan) {
			p.Volume.Spec.Image = "empty"
			rbdTool(t, "create", "--size", "0", "rbd/empty")
		}},
		{"half made", fault.CodeImageUnfinished, "is incomplete", func(t *testing.T, _ *node, _ *helper.Plan) {
			rbdTool(t, "image-meta", "set", path, "keepone.making", "yesterday")
			t.Cleanup(func() { rbdTool(t, "image-meta", "remove", path, "keepone.making") })
		}},
		{"no file system", fault.CodeFileSystem, "has no file system", func(t *testing.T, _ *node, p *helper.Plan) {
			p.Volume.Spec.Image = "blank"
			rbdTool(t, "create", "--size", "32M", "rbd/blank")
		}},
		{"keyring missing", fault.CodeCephConfig, "/no/keyring", func(_ *testing.T, _ *node, p *helper.Plan) {
			p.Volume.Ceph.Keyring = "/no/keyring"
		}},
		{"keyring empty", fault.CodeCephConfig, "keyring is empty", func(t *testing.T, _ *node, p *helper.Plan) {
			p.Volume.Ceph.Keyring = keyringOf(t, "")
		}},
		{"keyring with a byte-order mark", fault.CodeCephConfig, "keyring:1: it begins with a byte-order mark", func(t *testing.T, _ *node, p *helper.Plan) {
			p.Volume.Ceph.Keyring = keyringOf(t, "\ufeff[client.ha]\n")
		}},
		{"epoch ahead", fault.CodeEpochAhead, "carries epoch 9", func(t *testing.T, _ *node, _ *helper.Plan) {
			rbdTool(t, "image-meta", "set", path, "keepone.epoch", "9")
			t.Cleanup(func() { rbdTool(t, "image-meta", "remove", path, "keepone.epoch") })
		}},
		{"unsafe setting", fault.CodeCephConfig, "rbd_blocklist_on_break_lock", func(t *testing.T, _ *node, _ *helper.Plan) {
			rbdTool(t, "image-meta", "set", path, "conf_rbd_blocklist_on_break_lock", "false")
			t.Cleanup(func() { rbdTool(t, "image-meta", "remove", path, "conf_rbd_blocklist_on_break_lock") })
		}},
		{"locked by a stranger", fault.CodeImageStranger, "127.0.0.1:0/", func(t *testing.T, _ *node, _ *helper.Plan) {
			other := newNode(t)
			mustActivate(t, other.plan(good, 1))
			t.Cleanup(func() { mustVacate(t, other) })
		}},
		{"no lease", fault.CodeLease, "no valid lease", func(_ *testing.T, n *node, _ *helper.Plan) {
			n.leases.Store(false)
		}},
		{"tombstone", fault.CodeTombstone, "by hand", func(t *testing.T, n *node, _ *helper.Plan) {
			if err := release.WriteTombstone(n.run, "svc", 1, 1, "by hand"); err != nil {
				t.Fatal(err)
			}
		}},
		{"another activation", fault.CodeBusy, "in progress", func(t *testing.T, n *node, _ *helper.Plan) {
			unlock, err := release.Lock(t.Context(), n.run, "svc")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(unlock)
		}},
		{"bridge missing", fault.CodeContainerStart, "nobridge", func(_ *testing.T, _ *node, p *helper.Plan) {
			p.Container.Network.Bridge, p.Container.Link = "nobridge", "ko-svc"
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := newNode(t)
			plan := n.plan(good, 1)
			test.change(t, n, &plan)
			begin := time.Now()
			done := activateHere(t, plan, nil)
			if done.failure == nil || done.failure.Code != test.code || !strings.Contains(done.failure.Message, test.words) {
				t.Errorf("failure %+v, want %s with %q", done.failure, test.code, test.words)
			}
			t.Logf("after %v: %+v", time.Since(begin).Round(time.Millisecond), done.failure)
			wantNothing(t, n)
		})
	}
	n := newNode(t)
	mustActivate(t, n.plan(good, 1)) // the volume is not damaged
	mustVacate(t, n)
}

// TestLeaseEndsOnTheWay ends the lease between mapping and mounting. The file system must not be
// mounted (I4).
func TestLeaseEndsOnTheWay(t *testing.T) {
	n := newNode(t)
	plan := n.plan(newVolume(t), 1)
	done := activateHere(t, plan, func(p helper.Progress) {
		if p.Step == helper.StepMapped {
			n.leases.Store(false)
		}
	})
	if done.failure == nil || done.failure.Code != fault.CodeLease {
		t.Errorf("failure %+v", done.failure)
	}
	if _, ok := done.steps[helper.StepMounted]; ok {
		t.Error("it mounted without a lease")
	}
	wantNothing(t, n)
}

func TestCreateVolume(t *testing.T) {
	v := spec()
	empty := t.TempDir()
	wantCode(t, makeVolume(t, v, 32<<20, empty), fault.CodeContainerConfig)
	big := filepath.Join(t.TempDir(), "big")
	if err := os.MkdirAll(big, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(big, "config"), make([]byte, 40<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	wantCode(t, makeVolume(t, v, 32<<20, big), fault.CodeVolumeFull)
	wantCode(t, makeVolume(t, v, 32<<20, "/no/such.tar"), fault.CodeContainerConfig)
	if err := makeVolume(t, v, 64<<20, source); err != nil { // the failed attempts left no image
		t.Fatal(err)
	}
	wantCode(t, makeVolume(t, v, 64<<20, source), fault.CodeImageExists)
	rbdTool(t, "image-meta", "set", cephtest.Pool+"/"+v.Image, "keepone.making", "yesterday")
	if err := makeVolume(t, v, 64<<20, source); err != nil { // replaces an incomplete image
		t.Fatal(err)
	}
	n := newNode(t)
	mustActivate(t, n.plan(v, 1))
	mustVacate(t, n)
}

// TestCreateDebianNeedsNoSource uses an existing image, so that the job stops before it downloads anything.
func TestCreateDebianNeedsNoSource(t *testing.T) {
	job := volume.Job{
		Volume: storage.Volume{Ceph: cluster.Client("ha"), Spec: newVolume(t), RunDir: t.TempDir()},
		Create: &volume.CreateJob{Size: 64 << 20, Debian: &volume.NewDebian{Release: "bookworm", HostName: "one"}},
		Limit:  time.Minute,
	}
	wantCode(t, volume.RunJob(t.Context(), helpers(t), job, func(volume.JobProgress) {}), fault.CodeImageExists)
}

// TestCreateWithoutEnd: Ceph's library waits without a limit for a full pool or a missing OSD. The
// job must still end, leave nothing on the node, and be repeatable.
func TestCreateWithoutEnd(t *testing.T) {
	v, run := spec(), t.TempDir()
	job := volume.Job{
		Volume: storage.Volume{Ceph: cluster.Client("ha"), Spec: v, RunDir: run},
		Create: &volume.CreateJob{Size: 64 << 20, From: source}, StallLimit: 5 * time.Second,
	}
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	err := volume.RunJob(ctx, helpers(t), job, func(p volume.JobProgress) {
		t.Log(p.Step)
		if strings.HasPrefix(p.Step, "create file system") {
			if err := cluster.Signal(unix.SIGSTOP); err != nil {
				t.Error(err)
			}
		}
	})
	if err := cluster.Signal(unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	wantCode(t, err, fault.CodeCephAway)
	t.Log(err)
	if left, err := os.ReadDir(run); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if err := makeVolume(t, v, 64<<20, source); err != nil {
		t.Error(err)
	}
}

func TestClaim(t *testing.T) {
	v, old := newVolume(t), newNode(t)
	plan := old.plan(v, 1)
	mustActivate(t, plan)
	job := volume.Job{Volume: plan.Volume, Claim: &volume.ClaimJob{Epoch: 0}, Limit: 10 * time.Second}
	claim := func() error {
		return volume.RunJob(t.Context(), helpers(t), job, func(p volume.JobProgress) { t.Log(p.Step) })
	}
	wantCode(t, claim(), fault.CodeEpochAhead) // this node does not know the newest grant
	job.Claim.Epoch = 1
	if err := claim(); err != nil {
		t.Fatal(err)
	}
	next := newNode(t)
	mustActivate(t, next.plan(v, 2))
	mustVacate(t, next)
	rec, err := release.Load(old.run, "svc")
	if err != nil {
		t.Fatal(err)
	}
	if result := release.Stop(t.Context(), old.run, rec, release.Options{Reason: "test"}); result.Vacated {
		t.Error("a volume that another node has claimed counts as vacated")
	}
}

func wantCode(t *testing.T, err error, want fault.Code) {
	t.Helper()
	var failure *fault.Failure
	if !errors.As(err, &failure) || failure.Code != want {
		t.Errorf("error %v, want code %s", err, want)
	}
}

// TestControlCephAway stops Ceph while the helper is connected. Each request is answered within its
// limit, and a helper with a hanging call ends. When Ceph is back, requests succeed again.
func TestControlCephAway(t *testing.T) {
	v, c := newVolume(t), control(t, "ha")
	look := helper.Request{Limit: time.Second, Inspect: &helper.Inspect{Volume: v}}
	if _, err := request(t, c, look); err != nil {
		t.Fatal(err)
	}
	if err := cluster.Signal(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		begin := time.Now()
		_, err := request(t, c, look)
		if !errors.Is(err, helper.ErrControl) { // the helper was ending
			wantCode(t, err, fault.CodeCephAway)
		}
		if took := time.Since(begin); took > 2*time.Second {
			t.Errorf("answered after %v", took)
		}
	}
	if err := cluster.Signal(unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "an answer", func() bool {
		_, err := request(t, c, look)
		return err == nil
	})
}

func TestControlCheck(t *testing.T) {
	v := newVolume(t)
	check := helper.Request{Limit: 10 * time.Second, Check: &helper.Check{Volume: v}}
	got, err := request(t, control(t, "ha"), check)
	if err != nil || got.Checked == nil {
		t.Errorf("check: %+v, %v", got.Checked, err)
	}
	_, err = request(t, control(t, "weak"), check)
	wantCode(t, err, fault.CodeNoCap)
	cut := helper.Request{Limit: 10 * time.Second, CutOff: &storage.CutOff{
		Volume: core.VolumeSpec{Pool: cephtest.Pool, Image: v.Image}, Epoch: 1, Addresses: []string{"192.0.2.9:0/9"},
	}}
	_, err = request(t, control(t, "weak"), cut)
	wantCode(t, err, fault.CodeNoCap)
}
