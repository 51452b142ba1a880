package adopt

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// fakeSystemctl keeps the active units as files. It starts a unit only if the conditions allow it
// that old.sh has written.
const fakeSystemctl = `#!/bin/sh
state=$FAKE/active
command=
for word in "$@"; do
	case $word in
	-*) ;;
	show) command=show ;;
	ActiveState) ;;
	start | stop | kill | restart | enable | disable | daemon-reload) [ "$command" ] || command=$word ;;
	*)
		case $command in
		show) if [ -e "$state/$word" ]; then echo ActiveState=active; else echo ActiveState=inactive; fi ;;
		start | restart)
			[ "$word" != cron.service ] || : >"$state/$word" # it has no condition
			[ -e "$FAKE/etc/keepone-adopt/moved" ] || [ -e "$FAKE/run/keepone-adopt/paused" ] || : >"$state/$word"
			;;
		kill) : >"$FAKE/killed" ;;
		stop) rm -f "$state/$word" ;;
		enable) mkdir -p "$FAKE/etc/systemd/system/multi-user.target.wants" ;;
		esac
		;;
	esac
done
`

// oldMachine is a folder in which old.sh works.
type oldMachine struct {
	t    *testing.T
	root string
}

func newOldMachine(t *testing.T) oldMachine {
	t.Helper()
	if _, err := exec.LookPath("flock"); err != nil {
		t.Skip("flock is not installed")
	}
	m := oldMachine{t, t.TempDir()}
	for path, text := range map[string]string{
		"bin/systemctl": fakeSystemctl, "etc/keepone-adopt/old.sh": oldScript, "active/opennebula.service": "", "active/mariadb.service": "",
		"root/.ssh/authorized_keys": "ssh-ed25519 A operator\nssh-ed25519 B keepone-adopt-1a\n", "etc/systemd/system/x": "", "run/x": "",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(m.root, path)), 0o755), os.WriteFile(filepath.Join(m.root, path), []byte(text), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

// run runs a command of old.sh. "reboot" empties /run and starts the units. "halt" is an operator
// who stops them.
func (m oldMachine) run(line string) (code int, output string) {
	m.t.Helper()
	if line == "halt" {
		if err := errors.Join(os.RemoveAll(filepath.Join(m.root, "active")), os.Mkdir(filepath.Join(m.root, "active"), 0o755)); err != nil {
			m.t.Fatal(err)
		}
		return 0, ""
	}
	if line == "reboot" {
		if err := os.RemoveAll(filepath.Join(m.root, "run/keepone-adopt")); err != nil {
			m.t.Fatal(err)
		}
		line = "recover"
	}
	cmd := exec.CommandContext(m.t.Context(), "sh", append([]string{filepath.Join(m.root, "etc/keepone-adopt/old.sh")}, strings.Fields(line)...)...)
	cmd.Env = []string{"FAKE=" + m.root, "PATH=" + filepath.Join(m.root, "bin") + ":" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		m.t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

func (m oldMachine) serves() bool {
	_, err := os.Stat(filepath.Join(m.root, "active/opennebula.service"))
	return err == nil
}

// moved reports whether the old front-end stays off, also after a reboot.
func (m oldMachine) moved() bool {
	_, err := os.Stat(filepath.Join(m.root, "etc/keepone-adopt/moved"))
	return err == nil
}

// TestOldMachine plays orders of keepone, timeouts and reboots. The old front-end runs before the
// switch and never after it.
func TestOldMachine(t *testing.T) {
	const install = "install 1a opennebula.service mariadb.service --"
	for _, c := range []struct {
		name  string
		steps []string // a command, and its exit code if it is not 0
		runs  bool
	}{
		{"installed", []string{install}, true},
		{"last copy", []string{install, "pause 60", "renew"}, false},
		{"moved", []string{install, "pause 60", "move"}, false},
		{"the answer was lost", []string{install, "pause 60", "move", "move"}, false},
		{"keepone was silent", []string{install, "pause 60", "recover", "renew 6", "move 6"}, true},
		{"reboot during the last copy", []string{install, "pause 60", "reboot", "move 6"}, true},
		{"it ran again, and an operator stopped it", []string{install, "pause 60", "recover", "halt", "move 6"}, false},
		{"keepone starts over", []string{install, "pause 60", "recover", "pause 60", "move"}, false},
		{"move without a stop", []string{install, "move 6"}, true},
		{"reboot after the switch", []string{install, "pause 60", "move", "reboot"}, false},
		{"the timer fires after the switch", []string{install, "pause 60", "move", "recover"}, false},
		{"undone", []string{install, "pause 60", "move", "undo"}, true},
		{"undone twice", []string{install, "pause 60", "move", "undo", "undo", "remove"}, true},
		{"committed", []string{install, "pause 60", "move", "commit", "undo 6", "reboot"}, false},
		{"commit before the switch", []string{install, "commit 6"}, true},
		{"another adoption", []string{install, "install 2b opennebula.service -- 6"}, true},
		{"removed while it is off", []string{install, "pause 60", "move", "remove 6"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := newOldMachine(t)
			for _, step := range c.steps {
				want := 0
				if line, refused := strings.CutSuffix(step, " 6"); refused {
					step, want = line, wrongState
				}
				if code, out := m.run(step); code != want {
					t.Fatalf("%s: exit code %d, want %d: %s", step, code, want, out)
				}
			}
			if m.serves() != c.runs {
				t.Errorf("the old front-end runs: %v, want %v", m.serves(), c.runs)
			}
		})
	}
}

// TestOldMachineIsLeftClean removes all that the adoption has written.
func TestOldMachineIsLeftClean(t *testing.T) {
	m := newOldMachine(t)
	for _, step := range []string{"install 1a opennebula.service --", "pause 60", "undo", "remove"} {
		if code, out := m.run(step); code != 0 {
			t.Fatalf("%s: exit code %d: %s", step, code, out)
		}
	}
	keys, err := os.ReadFile(filepath.Join(m.root, "root/.ssh/authorized_keys"))
	if err != nil || string(keys) != "ssh-ed25519 A operator\n" {
		t.Errorf("authorized keys: %q, %v", keys, err)
	}
	left, _ := filepath.Glob(filepath.Join(m.root, "etc/*/*adopt*"))
	inside, _ := filepath.Glob(filepath.Join(m.root, "etc/systemd/system/*/*adopt*"))
	if left = append(left, inside...); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}
