package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// Exit codes of the operator's program (docs/reference/commands.md).
const (
	ExitDone    = 0
	ExitRefused = 3 // the command certainly did nothing
)

// Look and doctor are the commands that an operator uses when something is wrong.
var (
	Look   = []string{"status", "-o", "json"}
	Doctor = []string{"doctor", "-o", "json"}
)

// Refused runs a command that must be refused quickly, with these words in its message.
func (c *Cluster) Refused(ctx context.Context, n *lab.Node, words []string, args ...string) error {
	const bound = 10 * time.Second
	began := time.Now()
	out, err := c.Keepone(ctx, n, args...)
	if err == nil {
		return fmt.Errorf("keepone %s was not refused", strings.Join(args, " "))
	}
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != ExitRefused {
		return fmt.Errorf("keepone %s did not end with %d: %w", strings.Join(args, " "), ExitRefused, err)
	}
	if took := time.Since(began); took > bound {
		return fmt.Errorf("keepone %s was refused after %s", strings.Join(args, " "), took)
	}
	return Contains("keepone "+strings.Join(args, " "), out, words)
}

// Contains returns an error unless the text has all words. A line may be wrapped within them.
func Contains(who, said string, words []string) error {
	unwrapped := strings.Join(strings.Fields(said), " ")
	for _, w := range words {
		if !strings.Contains(said, w) && !strings.Contains(unwrapped, w) {
			return fmt.Errorf("%s does not say %q: %s", who, w, strings.TrimSpace(said))
		}
	}
	return nil
}

// AwaitSaid repeats a command until its output has all the words. Its exit code does not matter.
func (c *Cluster) AwaitSaid(ctx context.Context, bound time.Duration, n *lab.Node, args []string, words ...string) error {
	return Await(ctx, bound, "words in keepone "+strings.Join(args, " "), func() error {
		out, _ := c.Keepone(ctx, n, args...)
		return Contains("it", out, words)
	})
}

// AwaitLogged waits until a line of a daemon's log has the words.
func AwaitLogged(ctx context.Context, bound time.Duration, n *lab.Node, p lab.Program, words ...string) error {
	return Await(ctx, bound, fmt.Sprintf("words in %s's log of %s", p, n.Name), func() error {
		text, err := os.ReadFile(n.LogPath(p))
		if err != nil {
			return fmt.Errorf("read log: %w", err)
		}
		for line := range strings.Lines(string(text)) {
			if Contains("it", line, words) == nil {
				return nil
			}
		}
		return fmt.Errorf("no line has %q", words)
	})
}

// toldBound is how soon a problem in status must be in the history too. It must last for a moment
// first.
const toldBound = 25 * time.Second

// Told waits for one event with all the words, in the history and in the log of every running node.
func (c *Cluster) Told(ctx context.Context, kind string, words ...string) error {
	if err := Await(ctx, toldBound, kind+" in the history", func() error {
		events, err := c.History(ctx, c.AnyUp())
		for _, e := range events {
			if e.Kind == kind && Contains("it", e.Reason, words) == nil {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("no event of that kind has %q", words), err)
	}); err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if !n.IsUp() {
			continue
		}
		if err := AwaitLogged(ctx, 2*time.Second, n, lab.Daemon, append([]string{"level=INFO msg=event", "kind=" + kind}, words...)...); err != nil {
			return err
		}
	}
	return nil
}

// Says runs a command that must succeed and print all the words.
func (c *Cluster) Says(ctx context.Context, n *lab.Node, args []string, words ...string) error {
	out, err := c.Keepone(ctx, n, args...)
	return errors.Join(err, Contains("keepone "+strings.Join(args, " "), out, words))
}

// AtOnce is the time limit for the end of a command after Ctrl-C.
const AtOnce = 2 * time.Second

// Explains returns an error unless `keepone explain` for the newest event of a kind has all the
// words.
func (c *Cluster) Explains(ctx context.Context, ask *lab.Node, kind string, words ...string) error {
	e, err := c.LastEvent(ctx, ask, kind)
	if err != nil {
		return err
	}
	out, err := c.Keepone(ctx, ask, "explain", "--all", fmt.Sprint(e.ID))
	return errors.Join(err, Contains("keepone explain", out, words))
}

func (c *Cluster) AnswersNow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, err := lab.AskVersion(ctx, c.Address, Session)
	return err
}

var FenceCheck = []string{"fence", "check", "-o", "json"}

const CanBeFenced = "Every node that may run a service can be fenced."

// NeverFenced returns an error if the history has a fence or a failover.
func (c *Cluster) NeverFenced(ctx context.Context, ask *lab.Node) error {
	events, err := c.History(ctx, ask)
	for _, e := range events {
		if e.Kind == "fence" || e.Kind == "failover" {
			err = errors.Join(err, fmt.Errorf("event %d: %s: %s", e.ID, e.Kind, e.Reason))
		}
	}
	return err
}
