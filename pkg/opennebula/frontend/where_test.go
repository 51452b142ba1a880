package frontend

import (
	"context"
	"io"
	"os/exec"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

// TestEndLogins: only SSH clients of the lost host are ended. A deployment that hangs in one would go on when the
// host is back. Scripts that work with the host are only counted.
func TestEndLogins(t *testing.T) {
	start := func(argv ...string) (ended func(within time.Duration) bool) {
		cmd := exec.Command("/bin/sh", "-c", "read line")
		cmd.Args = append(cmd.Args, argv[1:]...)
		cmd.Args[0] = argv[0]
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() { defer close(done); _ = cmd.Wait() }()
		t.Cleanup(func() { _ = in.Close(); <-done })
		return func(within time.Duration) bool {
			select {
			case <-done:
				return true
			case <-time.After(within):
				return false
			}
		}
	}
	const lost = "lost-host.keepone.test"
	hanging, asUser := start("ssh", "-o", "x", lost, "virsh"), start("/usr/bin/ssh", "oneadmin@"+lost)
	script := start("/var/lib/one/remotes/tm/ceph/context", lost+":/var/lib/one/datastores/0/7")
	other, editor := start("ssh", "another-host"), start("vi", lost)
	if out, err := exec.Command("/bin/sh", "-c", endLogins, "sh", lost).CombinedOutput(); err != nil || string(out) != "3\n" {
		t.Fatalf("%s, %v", out, err)
	}
	if !hanging(time.Minute) || !asUser(time.Minute) {
		t.Error("a login to the lost host goes on")
	}
	if other(0) || editor(0) || script(0) {
		t.Error("another process was ended")
	}
}

// TestDeploymentIsEnded: what OpenNebula still tries on a lost host ends before the VM is moved.
func TestDeploymentIsEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		cloud.add(1, 2) // was being started there
		var ended []string
		s.FrontEnds.Run = func(_ context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
			if slices.Contains(argv, endLogins) {
				ended = append(ended, argv[len(argv)-1])
				if cloud.taken() != nil {
					t.Error("OpenNebula was told before that")
				}
			}
			return 0, "", nil
		}
		if _, err := s.reconcile(t.Context(), root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore); err != nil || !slices.Equal(ended, []string{"n1"}) {
			t.Errorf("ended the logins to %q, %v", ended, err)
		}
	})
}

// TestLoginsDoNotEnd: the repair fails in time, and OpenNebula is told nothing.
func TestLoginsDoNotEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		cloud.add(1, 2)
		s.FrontEnds.Run = func(ctx context.Context, _ core.ServiceName, _ oned.User, _ []string, _ io.Reader) (int, string, error) {
			<-ctx.Done()
			return -1, "", ctx.Err()
		}
		ctx, end := context.WithTimeout(t.Context(), 2*loginsTimeout)
		defer end()
		found, err := s.reconcile(ctx, root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore)
		if orders := cloud.taken(); err != nil || len(found.Findings) != 1 || found.Findings[0].Failure == "" || orders != nil {
			t.Errorf("found %+v, did %q, %v", found, orders, err)
		}
	})
}
