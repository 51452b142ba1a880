package access

import (
	"os/exec"
	"testing"
	"time"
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
	if out, err := exec.Command("/bin/sh", "-c", endLoginsScript, "sh", lost).CombinedOutput(); err != nil || string(out) != "3\n" {
		t.Fatalf("%s, %v", out, err)
	}
	if !hanging(time.Minute) || !asUser(time.Minute) {
		t.Error("a login to the lost host goes on")
	}
	if other(0) || editor(0) || script(0) {
		t.Error("another process was ended")
	}
}
