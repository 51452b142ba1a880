package remote

import (
	"io"
	"os/exec"
	"strings"
	"testing"
)

// TestNewSSHNode: a target becomes arguments of ssh, and never an option of ssh.
func TestNewSSHNode(t *testing.T) {
	for target, want := range map[string]string{
		"root@n2": "-l root -- n2", "root@n2:2222": "-l root -p 2222 -- n2", "root@fd00::2": "-l root -- fd00::2",
		"root@[fd00::2]:2222": "-l root -p 2222 -- fd00::2", "root@[fd00::2]": "-l root -p 22 -- fd00::2", "a@b@n2": "-l a@b -- n2",
		"@n2": "", "root@": "", "root@-oProxyCommand=x": "", "-x@n2": "", "root@n2 x": "", "root@n2:": "", "root@n2:2:3": "",
	} {
		n, err := newSSHNode(target, "/dir", io.Discard)
		have := ""
		if err == nil {
			have = strings.Join(n.client.Options, " ") + " -- " + n.client.Destination
		}
		if have != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", target, have, err, want)
		}
	}
}

// TestRemoteCommand: the login shell of the node gives each argument to the script as it was.
func TestRemoteCommand(t *testing.T) {
	args := []string{"", "a b", "it's", `"$HOME" \ ;`, "line\nbreak"}
	line := scriptLine(`for a; do printf '<%s>' "$a"; done`, args)
	out, err := exec.CommandContext(t.Context(), "sh", "-c", line).Output()
	if want := "<" + strings.Join(args, "><") + ">"; err != nil || string(out) != want {
		t.Errorf("%q, %v; want %q", out, err, want)
	}
}
