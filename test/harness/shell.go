package harness

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// commandTimeout is for a command on a node, which may be an emulated machine.
const commandTimeout = 2 * time.Minute

func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Put writes a file through a program on the node, which works in namespaces and on machines.
func Put(ctx context.Context, n *lab.Node, path, text string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	_, err := n.ExecInput(ctx, text, "sh", "-c", `mkdir -p "$(dirname "$0")" && umask 077 && cat >"$0"`, path)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// Sh runs a shell command on a node.
func Sh(ctx context.Context, n *lab.Node, line string) (string, error) {
	return ShWithin(ctx, n, commandTimeout, line)
}

// ShWithin is sh with another timeout.
func ShWithin(ctx context.Context, n *lab.Node, timeout time.Duration, line string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := n.Exec(ctx, "sh", "-c", line)
	if err != nil {
		return out, fmt.Errorf("%w: %s", err, strings.TrimSpace(out))
	}
	return strings.TrimSpace(out), nil
}
