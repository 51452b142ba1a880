package adopt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
)

// fakeSSH carries out a command in the folder of an oldMachine. The connection breaks at the call
// whose number is in the file cut: before the command ("3-") or after it ("3+"), when only the
// answer is lost.
const fakeSSH = `#!/bin/sh
for line in "$@"; do :; done
n=$(($(cat "$FAKE/calls" 2>/dev/null || echo 0) + 1))
echo $n >"$FAKE/calls"
cut=$(cat "$FAKE/cut" 2>/dev/null)
[ "$cut" != "$n-" ] || exit 255
[ ! -e "$FAKE/bashrc" ] || . "$FAKE/bashrc"
eval "$(printf %s "$line" | sed "s#/etc/keepone-adopt#$FAKE/etc/keepone-adopt#g")"
code=$?
[ "$cut" != "$n+" ] || exit 255
exit $code
`

// oldMachineOverSSH is an oldMachine that ssh reaches.
func oldMachineOverSSH(t *testing.T) oldMachine {
	t.Helper()
	old := newOldMachine(t)
	old.write("bin/ssh", fakeSSH)
	t.Setenv("FAKE", old.root)
	t.Setenv("PATH", filepath.Join(old.root, "bin")+":"+os.Getenv("PATH"))
	return old
}

func (m oldMachine) write(path, text string) {
	m.t.Helper()
	if err := os.WriteFile(filepath.Join(m.root, path), []byte(text), 0o755); err != nil {
		m.t.Fatal(err)
	}
}

// fakeCluster is a Cluster that checks at each start that the old front-end does not start again.
type fakeCluster struct {
	t       *testing.T
	old     oldMachine
	runs    bool
	whole   bool
	loses   bool // the answer to the next start
	resumes bool
}

func (c *fakeCluster) Mount(context.Context, string, uint64, func(context.Context, string) error) error {
	return errors.New("not part of this test")
}

func (c *fakeCluster) Mark(_ context.Context, _ string, complete bool) error {
	if complete && !c.old.moved() {
		c.t.Error("the volume is complete while the old front-end may start")
	}
	if c.runs {
		return errors.New("the service is held by n1") // as keeponed refuses it
	}
	c.whole = complete
	return nil
}

func (c *fakeCluster) Start(context.Context) error {
	if !c.old.moved() || !c.whole {
		c.t.Errorf("keepone's front-end starts: the old one is off %v, the volume is complete %v", c.old.moved(), c.whole)
	}
	c.runs = true
	if c.loses {
		c.loses = false
		return errors.New("the node lost its power")
	}
	return nil
}

func (c *fakeCluster) Stop(context.Context) error              { c.runs = false; return nil }
func (c *fakeCluster) Resume(_ context.Context, on bool) error { c.resumes = on; return nil }

// TestLostAnswers breaks the connection at each call of a switch and of its undo, before the
// command or after it, and ends the program there. When the adoption is continued from its record,
// exactly one front-end runs, and never two at once.
func TestLostAnswers(t *testing.T) {
	for _, undo := range []bool{false, true} {
		for call := 1; call <= 3; call++ {
			for _, when := range []string{"-", "+"} {
				t.Run(fmt.Sprintf("undo=%v/%d%s", undo, call, when), func(t *testing.T) { loseAnswer(t, undo, fmt.Sprint(call, when)) })
			}
		}
	}
	t.Run("start", func(t *testing.T) { loseAnswer(t, false, "start") })
}

func loseAnswer(t *testing.T, undo bool, cut string) {
	old := oldMachineOverSSH(t)
	write := old.write
	for _, step := range []string{"install 1a opennebula.service mariadb.service --", "pause 60"} {
		if code, out := old.run(step); code != 0 {
			t.Fatalf("%s: %s", step, out)
		}
	}
	dir := t.TempDir()
	cluster := &fakeCluster{t: t, old: old, loses: cut == "start"}
	begin := func() *Adoption { // as the program does after a reboot
		record, err := Load(dir)
		if err != nil {
			t.Fatal(err)
		}
		return &Adoption{Record: record, Dir: dir, Cluster: cluster, Say: t.Logf}
	}
	if err := (Record{ID: "1a", Target: "old", Service: "one", Step: Switching}).save(dir); err != nil {
		t.Fatal(err)
	}
	if undo {
		_ = begin().Continue(t.Context()) // it can't compare the answers of OpenNebula
	}
	write("calls", "0")
	write("cut", cut)
	ctx, end := context.WithCancel(t.Context())
	first := begin()
	first.Say = func(format string, args ...any) {
		t.Logf(format, args...)
		end() // no second attempt: the program ends
	}
	if undo {
		_ = first.Undo(ctx)
	} else {
		_ = first.Continue(ctx)
	}
	end()
	write("cut", "")
	if _, err := Load(dir); err == nil {
		_ = begin().Continue(t.Context())
	}
	if old.serves() == cluster.runs {
		t.Errorf("old front-end runs: %v, keepone's runs: %v", old.serves(), cluster.runs)
	}
	if record, err := Load(dir); err == nil && record.Step != Running || cluster.resumes {
		t.Errorf("the adoption stays at %q, continues at boot: %v", record.Step, cluster.resumes)
	}
}

// startedAgain is a cluster in which another operator starts the service at a wrong moment.
type startedAgain struct {
	*fakeCluster
	afterStop bool // right after each stop; otherwise once, while Ceph fails to mark the volume
}

func (c startedAgain) Stop(ctx context.Context) error {
	err := c.fakeCluster.Stop(ctx)
	c.runs = c.afterStop
	return err
}

func (c startedAgain) Mark(ctx context.Context, adoption string, complete bool) error {
	if c.afterStop {
		return c.fakeCluster.Mark(ctx, adoption, complete)
	}
	c.runs = true
	return ErrStorage
}

// TestUndoWhileItRuns: the old front-end starts only if keepone's is stopped.
func TestUndoWhileItRuns(t *testing.T) {
	for name, afterStop := range map[string]bool{"started after the stop": true, "started while Ceph fails": false} {
		t.Run(name, func(t *testing.T) {
			old := oldMachineOverSSH(t)
			for _, step := range []string{"install 1a opennebula.service mariadb.service --", "pause 60", "move"} {
				if code, out := old.run(step); code != 0 {
					t.Fatalf("%s: %s", step, out)
				}
			}
			cluster := &fakeCluster{t: t, old: old, runs: true, whole: true}
			a := &Adoption{
				Record: Record{ID: "1a", Target: "old", Service: "one", Step: Running}, Dir: t.TempDir(),
				Cluster: startedAgain{cluster, afterStop}, Say: t.Logf,
			}
			err := a.Undo(t.Context())
			if old.serves() == cluster.runs || (err != nil) != afterStop {
				t.Errorf("old front-end runs: %v, keepone's runs: %v, error: %v", old.serves(), cluster.runs, err)
			}
		})
	}
}

// TestGreeting: what the login shell prints is no output of a command. rsync can't tell the two apart, so
// the plan refuses such a machine.
func TestGreeting(t *testing.T) {
	old := oldMachineOverSSH(t)
	m := Machine{Target: "old", Dir: t.TempDir()}
	old.write("bashrc", "echo Welcome to old\nprintf 'no end of line'\n")
	if _, err := m.now(t.Context()); err != nil {
		t.Error(err)
	}
	greeting, state, err := m.run(t.Context(), nil, "sh", oldPath, "state")
	if greeting != "Welcome to old\nno end of line" || state != "running\n" || err != nil {
		t.Errorf("greeting %q, state %q, %v", greeting, state, err)
	}
	f := readFront(t)
	f.Greeting = phrase.FirstLine(greeting)
	if p := MakePlan(f, serviceAt("10.77.0.51/24"), false); len(p.Refusals) != 1 || !strings.Contains(p.Refusals[0], `prints "Welcome to old" before each command`) {
		t.Errorf("refused: %q", p.Refusals)
	}
	old.write("bashrc", "echo 'Log in as the user debian'; exit 142\n")
	if _, err := m.now(t.Context()); !errors.Is(err, errNoShell) || !strings.Contains(err.Error(), "as the user debian") {
		t.Errorf("a login that runs no commands: %v", err)
	}
}
