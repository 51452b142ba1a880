// Package corosync reads quorum, members and timing of corosync with its command line tools. It does not read the
// state of links, and changes nothing. Each call has a timeout.
package corosync

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// ErrNotRunning means that corosync does not respond on this node.
var ErrNotRunning = errors.New("corosync does not respond on this node: see `systemctl status corosync`, or start it with `systemctl start corosync`")

// queryTimeout is the timeout for a call of a tool. It takes 35 ms on a quiet machine, but hangs if this node's
// corosync does.
const queryTimeout = 5 * time.Second

// notQuorate is the exit code of corosync-quorumtool -s without a quorum (corosync-quorumtool(8)).
const notQuorate = 2

// ReadQuorum reads quorum and members. It is not an error if there is no quorum.
func ReadQuorum(ctx context.Context) (Quorum, error) {
	out, err := query(ctx, "corosync-quorumtool", "-s", "-p")
	if err != nil {
		return Quorum{}, fmt.Errorf("read corosync's quorum: %w", err)
	}
	return ParseQuorum(out)
}

// ReadTotem reads the timing in use. It may differ from corosync.conf until corosync reads that
// file again.
func ReadTotem(ctx context.Context) (Totem, error) {
	out, err := query(ctx, "corosync-cmapctl")
	if err != nil {
		return Totem{}, fmt.Errorf("read corosync's timing: %w", err)
	}
	return ParseTotem(out)
}

// query runs a tool and returns its output. The exit code notQuorate is not an error.
func query(ctx context.Context, argv ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	out, err := program.Output(ctx, argv...)
	var fail *program.Error
	switch {
	case err == nil, errors.As(err, &fail) && fail.Code == notQuorate && len(out) > 0:
		return out, nil
	case fail != nil && fail.Code > 0:
		return nil, fmt.Errorf("%w: %w", ErrNotRunning, err)
	}
	return nil, err
}
