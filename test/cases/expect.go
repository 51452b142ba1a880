package cases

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

// Exit codes of the operator's program (docs/commands.md).
const (
	exitDone    = 0
	exitRefused = 3 // the command certainly did nothing
)

// look and doctor are the commands that an operator uses when something is wrong.
var (
	look   = []string{"status", "-o", "json"}
	doctor = []string{"doctor", "-o", "json"}
)

// refused runs a command that must be refused quickly, with these words in its message.
func (c *cluster) refused(ctx context.Context, n *lab.Node, words []string, args ...string) error {
	const bound = 10 * time.Second
	began := time.Now()
	out, err := c.keepone(ctx, n, args...)
	if err == nil {
		return fmt.Errorf("keepone %s was not refused", strings.Join(args, " "))
	}
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != exitRefused {
		return fmt.Errorf("keepone %s did not end with %d: %w", strings.Join(args, " "), exitRefused, err)
	}
	if took := time.Since(began); took > bound {
		return fmt.Errorf("keepone %s was refused after %s", strings.Join(args, " "), took)
	}
	return contains("keepone "+strings.Join(args, " "), out, words)
}

// contains returns an error unless the text has all words. A line may be wrapped within them.
func contains(who, said string, words []string) error {
	unwrapped := strings.Join(strings.Fields(said), " ")
	for _, w := range words {
		if !strings.Contains(said, w) && !strings.Contains(unwrapped, w) {
			return fmt.Errorf("%s does not say %q: %s", who, w, strings.TrimSpace(said))
		}
	}
	return nil
}

// awaitSaid repeats a command until its output has all the words. Its exit code does not matter.
func (c *cluster) awaitSaid(ctx context.Context, bound time.Duration, n *lab.Node, args []string, words ...string) error {
	return await(ctx, bound, "words in keepone "+strings.Join(args, " "), func() error {
		out, _ := c.keepone(ctx, n, args...)
		return contains("it", out, words)
	})
}

// awaitLogged waits until a line of a daemon's log has the words.
func awaitLogged(ctx context.Context, bound time.Duration, n *lab.Node, p lab.Program, words ...string) error {
	return await(ctx, bound, fmt.Sprintf("words in %s's log of %s", p, n.Name), func() error {
		text, err := os.ReadFile(n.LogPath(p))
		if err != nil {
			return fmt.Errorf("read log: %w", err)
		}
		for line := range strings.Lines(string(text)) {
			if contains("it", line, words) == nil {
				return nil
			}
		}
		return fmt.Errorf("no line has %q", words)
	})
}

// toldBound is how soon a problem in status must be in the history too. It must last for a moment
// first.
const toldBound = 25 * time.Second

// told waits for one event with all the words, in the history and in the log of every running node.
func (c *cluster) told(ctx context.Context, kind string, words ...string) error {
	if err := await(ctx, toldBound, kind+" in the history", func() error {
		events, err := c.history(ctx, c.anyUp())
		for _, e := range events {
			if e.Kind == kind && contains("it", e.Reason, words) == nil {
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
		if err := awaitLogged(ctx, 2*time.Second, n, lab.Daemon, append([]string{"level=INFO msg=event", "kind=" + kind}, words...)...); err != nil {
			return err
		}
	}
	return nil
}

// says runs a command that must succeed and print all the words.
func (c *cluster) says(ctx context.Context, n *lab.Node, args []string, words ...string) error {
	out, err := c.keepone(ctx, n, args...)
	return errors.Join(err, contains("keepone "+strings.Join(args, " "), out, words))
}

// atOnce is the time limit for the end of a command after Ctrl-C.
const atOnce = 2 * time.Second

// explains returns an error unless `keepone explain` for the newest event of a kind has all the
// words.
func (c *cluster) explains(ctx context.Context, ask *lab.Node, kind string, words ...string) error {
	e, err := c.lastEvent(ctx, ask, kind)
	if err != nil {
		return err
	}
	out, err := c.keepone(ctx, ask, "explain", "--all", fmt.Sprint(e.ID))
	return errors.Join(err, contains("keepone explain", out, words))
}

func (c *cluster) answersNow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, err := lab.AskVersion(ctx, c.address, session)
	return err
}

var fenceCheck = []string{"fence", "check", "-o", "json"}
