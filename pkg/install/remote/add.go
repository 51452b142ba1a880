// Package remote adds nodes over SSH: it installs this node's package on each of them, and runs
// `keepone join` there. On other KVM hosts it installs keepone-guard alone.
package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/driver/debian"
)

const (
	connectTimeout = 2 * time.Minute // with a password or passphrase that the operator types
	installTimeout = 15 * time.Minute
	dialogTimeout  = time.Hour
	joinTries      = 4
)

// adder adds nodes over ssh.
type adder struct {
	c       *console.Console
	dir     string // for the package and the sockets of ssh
	answers string // text of the answers file
	here    machineFacts
	deb     string        // empty: not packed yet
	pause   time.Duration // before another try

	invitation string // for the node that is being added; empty: none yet
}

// Add installs keepone on each target and joins it. A target that fails does not stop the others.
func Add(ctx context.Context, c *console.Console, targets []string, answersFile string) error {
	dir, err := os.MkdirTemp("", "keepone-")
	if err != nil {
		return fmt.Errorf("add nodes: %w", err)
	}
	defer os.RemoveAll(dir)
	a := &adder{c: c, dir: dir, pause: 5 * time.Second}
	if answersFile != "" {
		text, err := os.ReadFile(answersFile)
		if err != nil {
			return fmt.Errorf("read answers: %w", err)
		}
		a.answers = string(text)
	}
	nodes, err := newSSHNodes(targets, dir, c.Err)
	if err != nil {
		return err
	}
	out, err := program.Output(ctx, "sh", "-c", factsScript)
	if err != nil {
		return fmt.Errorf("add nodes: %w", err)
	}
	a.here = parseFacts(string(out))
	var failed []string
	for _, node := range nodes {
		c.Printf("%s:\n", node.target)
		a.invitation = ""
		if err := a.add(ctx, node); err != nil {
			c.Notice("keepone: %s: %v", node.target, err)
			failed = append(failed, node.target)
		}
		node.client.Close()
	}
	if len(failed) > 0 {
		return fmt.Errorf("%w: %d of %d nodes were not added. Correct the cause, then run `keepone node add %s`", console.ErrFailed, len(failed), len(targets), strings.Join(failed, " "))
	}
	return nil
}

// add installs keepone on one node and joins it. If that is interrupted, or the node is not ready
// in time, it continues from where it was: each step can be repeated.
func (a *adder) add(ctx context.Context, node sshNode) error {
	node, err := node.asRoot(ctx, a.c)
	if err != nil {
		return err
	}
	for tries := 1; ; tries++ {
		connected, err := a.tryAdd(ctx, node)
		if err == nil {
			return nil
		}
		maySucceedLater := connected && canRepeat(err)
		if !maySucceedLater || tries == joinTries || ctx.Err() != nil {
			return err
		}
		a.c.Notice("  %v. Trying again (%d of %d) ...", err, tries+1, joinTries)
		if clock.Pause(ctx, a.pause) != nil {
			return err
		}
	}
}

// tryAdd performs the remaining steps. connected reports whether the node was reachable.
func (a *adder) tryAdd(ctx context.Context, node sshNode) (connected bool, err error) {
	out, err := node.run(ctx, connectTimeout, nil, factsScript)
	if err != nil {
		return false, err
	}
	there := parseFacts(out)
	if err := a.here.accepts(there); err != nil {
		return true, err
	}
	if !there.member && there.version != a.here.version {
		if err := a.install(ctx, node); err != nil {
			return true, err
		}
	}
	if a.invitation == "" {
		var made api.TokenMade
		if err := a.c.CallAndFollow(ctx, api.MethodToken, api.Token{For: dialogTimeout}, &made); err != nil {
			return true, err
		}
		a.invitation = made.Invitation
	}
	return true, a.join(ctx, node, a.invitation)
}

// canRepeat reports whether the same steps may succeed later. They can't after an operator's decision, a refusal
// or an invalid argument.
func canRepeat(err error) bool {
	var exit *exec.ExitError
	switch {
	case errors.Is(err, errLostSSH):
		return true
	case errors.As(err, &exit):
		return slices.Contains([]int{console.ExitFailed, console.ExitUnknown, console.ExitNoQuorum}, exit.ExitCode())
	}
	return false
}

// install copies the package of this node, and installs it with the dependencies from the other node's release.
func (a *adder) install(ctx context.Context, node sshNode) error {
	if a.deb == "" {
		done := a.showProgress("packing keepone " + a.here.version + ", as it is installed here")
		deb, err := debian.Repack(ctx, "/", "keepone", a.dir)
		done()
		if err != nil {
			return err
		}
		a.deb = deb
	}
	file, err := os.Open(a.deb)
	if err != nil {
		return err
	}
	defer file.Close()
	defer a.showProgress("installing keepone " + a.here.version + " and its dependencies")()
	out, err := node.run(ctx, installTimeout, file, installScript)
	if err != nil && !errors.Is(err, errLostSSH) {
		return fmt.Errorf("install the package: %v:\n%s", err, strings.TrimSpace(out)) // apt would fail again
	}
	return err
}

// showProgress prints the current step, and a sign of progress every few seconds until the returned function is called.
func (a *adder) showProgress(what string) (done func()) {
	const every = 15 * time.Second
	a.c.Printf("  %s\n", what)
	began, stop := time.Now(), make(chan struct{})
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(every):
				a.c.Printf("  still %s (%s)\n", what, time.Since(began).Round(time.Second))
			}
		}
	})
	return func() {
		close(stop)
		reporter.Wait()
	}
}

// installScript reads the package from standard input. It prints the end of apt's output if that
// fails. A new machine often installs its first updates by itself, so it waits for that.
// Ubuntu's needrestart would restart the daemons of a host that is in use, so it may only list them.
const installScript = `set -eu
dir=$(mktemp -d /var/tmp/keepone.XXXXXX)
trap 'rm -rf "$dir"' EXIT
cat >"$dir/keepone.deb"
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=l LC_ALL=C
apt() { apt-get -q -y -o DPkg::Lock::Timeout=600 "$@" </dev/null; }
install() { apt install -o Dpkg::Options::=--force-confold "$dir/keepone.deb" >"$dir/log" 2>&1; }
install || { apt update >/dev/null 2>&1 && install; } || { tail -n 15 "$dir/log"; exit 1; }`

// joinScript runs `keepone join` with the files of secretsScript, whose folder is $1. It removes
// them before the dialogue begins. Ctrl-C at a terminal reaches only the node, so the script
// reports it by an exit code that is not tried again.
const joinScript = `trap 'exit 130' INT
exec 3<"$1/line" || exit 1
if [ -e "$1/answers" ]; then
	exec 4<"$1/answers" || exit 1
	set -- "$@" --answers /proc/self/fd/4
fi
rm -rf "$1" && shift && /usr/sbin/keepone join --line-file /proc/self/fd/3 "$@"`

// join runs `keepone join` on the node.
func (a *adder) join(ctx context.Context, node sshNode, line string) error {
	secrets, err := node.putSecrets(ctx, line+"\n", a.answers)
	if err != nil {
		return err
	}
	defer secrets.close()
	args := []string{secrets.dir}
	if a.c.Yes {
		args = append(args, "--yes")
	}
	if err := node.runInteractive(ctx, dialogTimeout, a.c, joinScript, args...); err != nil {
		return fmt.Errorf("`keepone join` did not succeed there: %w", err)
	}
	return nil
}
