//go:build cgo && lab

package rbd

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
)

// tool runs one of Ceph's programs as admin, also in a clean-up.
func tool(t *testing.T, argv ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 20*time.Second)
	defer cancel()
	out, err := cluster.Run(ctx, argv[0], argv[1:]...)
	if err != nil {
		t.Fatalf("%v: %v %s", argv, err, out)
	}
	return string(out)
}

func newPool(t *testing.T, name string) {
	t.Helper()
	tool(t, "ceph", "osd", "pool", "create", name, "8", "8")
	tool(t, "rbd", "pool", "init", name)
}

// narrow is a key for only the image's own pool.
func narrow(t *testing.T) storage.Ceph {
	t.Helper()
	c := cluster.Client("narrow")
	c.Keyring = filepath.Join(t.TempDir(), "keyring")
	tool(t, "ceph", "auth", "get-or-create", "client.narrow", "mon", "profile rbd", "osd", "profile rbd pool="+cephtest.Pool, "-o", c.Keyring)
	return c
}

// TestEveryPool: a start needs every pool with a part of the image. A node whose key lacks one is
// no candidate, and neither is any node while the data pool is full.
func TestEveryPool(t *testing.T) {
	newPool(t, "data")
	newPool(t, "templates")
	plain := freshImage(t)
	apart := freshImage(t, "--size", "64M", "--data-pool", "data")
	tool(t, "rbd", "create", "--size", "64M", "templates/base")
	tool(t, "rbd", "snap", "create", "templates/base@one")
	clone := core.VolumeSpec{Pool: cephtest.Pool, Image: "clone", FS: "ext4", Mapper: "librbd"}
	tool(t, "rbd", "clone", "--rbd-default-clone-format", "2", "templates/base@one", clone.Name())
	wide, narrow := cluster.Client("ha"), narrow(t)
	for _, test := range []struct {
		what    string
		client  storage.Ceph
		v       core.VolumeSpec
		missing string
	}{
		{"one pool", narrow, plain, ""},
		{"data elsewhere", wide, apart, ""},
		{"data elsewhere, no right to it", narrow, apart, "data"},
		{"clone", wide, clone, ""},
		{"clone, no right to its parent", narrow, clone, "cloned from"},
	} {
		c, err := Control(test.client)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Check(test.v)
		c.Close()
		if test.missing == "" {
			if err != nil {
				t.Errorf("%s: %v", test.what, err)
			}
			continue
		}
		wantCode(t, err, fault.CodeNoCap)
		if !strings.Contains(err.Error(), test.missing) {
			t.Errorf("%s: it does not say what is missing: %v", test.what, err)
		}
		t.Log(err)
	}
	if left := tool(t, "rados", "-p", "data", "ls"); strings.Contains(left, "keepone") {
		t.Errorf("a check has left an object: %s", left)
	}
}

// TestPaused: the error names the operator's pause, not its symptom.
func TestPaused(t *testing.T) {
	v, c := freshImage(t), control(t, "ha")
	if _, err := c.Inspect(v); err != nil {
		t.Fatal(err)
	}
	tool(t, "ceph", "osd", "pause")
	defer tool(t, "ceph", "osd", "unpause")
	if _, err := c.Inspect(v); err == nil || !strings.Contains(err.Error(), "ceph osd unpause") {
		t.Errorf("inspect: %v", err)
	}
}

// TestCopyOfAMirror: for a demoted image Ceph returns the error of a missing right, or of an
// existing lock.
func TestCopyOfAMirror(t *testing.T) {
	tool(t, "rbd", "mirror", "pool", "enable", cephtest.Pool, "image")
	for mode, args := range map[string][]string{
		"snapshot": {"--size", "64M"},
		"journal":  {"--size", "64M", "--image-feature", "exclusive-lock,journaling"},
	} {
		t.Run(mode, func(t *testing.T) {
			v, c := freshImage(t, args...), control(t, "ha")
			tool(t, "rbd", "mirror", "image", "enable", v.Name(), mode)
			look := func() error {
				t.Helper()
				seen, err := c.Inspect(v)
				if err != nil {
					t.Fatal(err)
				}
				return Fit(v, seen, 1)
			}
			if err := look(); err != nil {
				t.Errorf("the original: %v", err)
			}
			tool(t, "rbd", "mirror", "image", "demote", v.Name())
			err := look()
			wantCode(t, err, fault.CodeImageCopy)
			_, command, _ := strings.Cut(err.Error(), "`rbd ")
			command, _, _ = strings.Cut(command, "`")
			tool(t, append([]string{"rbd"}, strings.Fields(command)...)...)
			if err := look(); err != nil {
				t.Errorf("after rbd %s: %v", command, err)
			}
		})
	}
}

// TestSettle: a kernel client that begins after it can't miss the blocklist.
func TestSettle(t *testing.T) {
	v, c := freshImage(t), control(t, "ha")
	before, err := c.Settle(t.Context(), v)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.blocklist(t.Context(), []string{"10.9.9.8:0/1"}); err != nil {
		t.Fatal(err)
	}
	if after, err := c.Settle(t.Context(), v); err != nil || after <= before {
		t.Errorf("osdmap %d, and %d with the blocklist: %v", before, after, err)
	}
}
