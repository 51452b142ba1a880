package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Daemon is keeponed on this node.
type Daemon interface {
	// Call sends a request. Each line before the last one goes to onLine. The last one is decoded
	// into response.
	Call(ctx context.Context, method string, request any, onLine func(json.RawMessage), response any) error
}

// localDaemon calls keeponed through its Unix socket.
type localDaemon struct{ c *Console }

func (s localDaemon) Call(ctx context.Context, method string, request any, onLine func(json.RawMessage), response any) error {
	node, _ := s.c.NodeSettingsOrDefaults() // a running keeponed responds even if its node file has since been damaged
	ctx = rpc.WithSudoUser(ctx, os.Getenv("SUDO_USER"))
	err := rpc.CallLocal(ctx, rpc.Socket(node.RunDir), method, request, onLine, response)
	if errors.Is(err, rpc.ErrNoDaemon) && InNoCluster(node) {
		return noClusterError{}
	}
	return err
}

// noClusterError reports that no daemon responds because this node has not joined a cluster.
type noClusterError struct{}

func (noClusterError) Error() string {
	return "this node is not in a cluster: `keepone init` creates one, `keepone join` joins one"
}

func (noClusterError) Is(target error) bool { return target == rpc.ErrNoDaemon }

// Query makes a call that only reads.
func (c *Console) Query(ctx context.Context, method string, request, response any) error {
	const timeout = 10 * time.Second // keeponed waits up to 1.5 s for its leader
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.Await(ctx, "the cluster", method, request, nil, response)
}

// Snapshot returns the state of the cluster, and what the leader or this node knows beyond it.
func (c *Console) Snapshot(ctx context.Context) (api.Snapshot, error) {
	var snapshot api.Snapshot
	err := c.Query(ctx, api.MethodSnapshot, struct{}{}, &snapshot)
	return snapshot, err
}

// QueryAllNodes makes a call for which every node tests its BMCs and its storage. keeponed has a
// timeout for each check. With a dead BMC it responds after 11 s, and later on a busy cluster. A
// terminal shows the finished checks in the meantime.
func (c *Console) QueryAllNodes(ctx context.Context, method string, response any) error {
	const timeout = time.Minute
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.Await(ctx, "the checks", method, struct{}{}, func(line json.RawMessage) {
		var p api.Progress
		if json.Unmarshal(line, &p) == nil && c.errWidth > 0 {
			fmt.Fprintf(c.Err, "%7.2f s  %s\n", p.After.Seconds(), p.Text)
		}
	}, response)
}

// CallAndFollow makes a call that changes something, and prints its progress. Ctrl-C stops the
// command, but does not cancel the request.
func (c *Console) CallAndFollow(ctx context.Context, method string, request, response any) error {
	var id uint64
	var begun bool
	err := c.Await(ctx, "the next step", method, request, func(line json.RawMessage) {
		var p api.Progress
		if json.Unmarshal(line, &p) != nil {
			return
		}
		begun = true
		id = max(id, p.Request)
		c.Printf("%7.2f s  %s\n", p.After.Seconds(), p.Text)
	}, response)
	if err != nil && ctx.Err() != nil {
		return interrupted(begun, id)
	}
	var remote *rpc.Error
	if errors.As(err, &remote) && remote.Code == rpc.CodeRefused && !begun {
		return fmt.Errorf("%w: %s", ErrRefused, remote.Message)
	}
	return err
}

// interrupted returns the error for a request that Ctrl-C has interrupted. id is 0 if the request has no ID.
func interrupted(begun bool, id uint64) error {
	switch {
	case !begun:
		return fmt.Errorf("%w: the command was interrupted before the cluster responded. `keepone history` shows whether the request was accepted", ErrUnknown)
	case id == 0:
		return fmt.Errorf("the request is %w; Ctrl-C does not cancel it. `keepone history` shows the outcome", api.ErrInProgress)
	}
	return fmt.Errorf("request %d is %w; Ctrl-C does not cancel it. `keepone status --watch` shows its progress, `keepone history` the outcome", id, api.ErrInProgress)
}

// CallAttended makes a call that is cancelled when this command exits. It prints the progress, and what a command
// in a container prints. after describes the consequence of Ctrl-C.
func (c *Console) CallAttended(ctx context.Context, method string, request, response any, after string) error {
	begun, midLine := false, false
	err := c.Daemon.Call(ctx, method, request, func(line json.RawMessage) {
		var update struct {
			api.Progress
			api.Output
		}
		if json.Unmarshal(line, &update) != nil {
			return
		}
		begun = true
		if text := update.Output.Output; text != "" {
			c.Printf("%s", strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n"))
			midLine = !strings.HasSuffix(text, "\n") && !strings.HasSuffix(text, "\r")
			return
		}
		if midLine {
			c.Printf("\n")
			midLine = false
		}
		c.Printf("%7.2f s  %s\n", update.After.Seconds(), update.Text)
	}, response)
	var remote *rpc.Error
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("interrupted: %s", after)
	case errors.As(err, &remote) && remote.Code == rpc.CodeRefused && !begun:
		return fmt.Errorf("%w: %s", ErrRefused, remote.Message)
	}
	return err
}

// SendRequest commits a request and prints its progress. It returns an error if the request was
// refused or failed.
func (c *Console) SendRequest(ctx context.Context, request api.Request) (api.Answer, error) {
	var answer api.Answer
	if err := c.CallAndFollow(ctx, api.MethodRequest, request, &answer); err != nil {
		return answer, err
	}
	return answer, AnswerError(answer)
}

// AnswerError returns an error if the request was refused or has failed.
func AnswerError(answer api.Answer) error {
	switch answer.State {
	case core.RequestOpen, core.RequestDone:
		return nil
	case core.RequestRefused:
		return fmt.Errorf("%w: %s", ErrRefused, answer.Text)
	case core.RequestFailed:
	}
	return fmt.Errorf("%w: %s. `keepone status` shows what to do", ErrFailed, strings.TrimSuffix(answer.Text, "."))
}

// DaemonBinary returns the keeponed in the directory of this program, or else the one on the PATH.
func DaemonBinary() string {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), "keeponed")
		if _, err := os.Stat(beside); err == nil {
			return beside
		}
	}
	return "keeponed"
}
