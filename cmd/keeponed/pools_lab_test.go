//go:build cgo && lab

package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

func cephTool(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	out, err := cluster.Run(ctx, "ceph", args...)
	if err != nil {
		t.Fatalf("ceph %v: %v %s", args, err, out)
	}
	return string(out)
}

// TestFailedStartsLeaveNoEntry: a node without rights for the image's data pool tries to start the
// service again and again. It must not create clients, because each of them would need an entry in
// Ceph's blocklist.
func TestFailedStartsLeaveNoEntry(t *testing.T) {
	cephTool(t, "osd", "pool", "create", "apart", "8", "8")
	rbdTool(t, "pool", "init", "apart")
	v := spec()
	rbdTool(t, "create", "--size", "64M", "--data-pool", "apart", v.Name())
	narrow := cluster.Client("narrow")
	narrow.Keyring = filepath.Join(t.TempDir(), "keyring")
	cephTool(t, "auth", "get-or-create", "client.narrow", "mon", "profile rbd", "osd", "profile rbd pool="+v.Pool, "-o", narrow.Keyring)
	before := cephTool(t, "osd", "blocklist", "ls")
	n := newNode(t)
	for attempt := 1; attempt <= 3; attempt++ {
		plan := n.plan(v, 1)
		plan.Attempt, plan.Volume.Ceph = attempt, narrow
		done := activateHere(t, plan, nil)
		if done.failure == nil || done.failure.Code != fault.CodeNoCap || !strings.Contains(done.failure.Message, "pool apart") {
			t.Errorf("failure %+v", done.failure)
		}
		if mapped, ok := done.steps[helper.StepMapped]; ok {
			t.Errorf("a client was created, which the next holder would have to cut off: %s", mapped.Address)
		}
		wantNothing(t, n)
	}
	if after := cephTool(t, "osd", "blocklist", "ls"); after != before {
		t.Errorf("blocklist was %q, is %q", before, after)
	}
}
