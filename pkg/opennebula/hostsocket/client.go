package hostsocket

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

const (
	// responseTimeout is the timeout for a request with all its attempts. keeponed responds to each attempt earlier.
	responseTimeout = 25 * time.Minute
	// away is how long keeponed may be unreachable, because it restarts for an upgrade.
	away       = 2 * time.Minute
	firstRetry = 500 * time.Millisecond // doubles
	maxRetry   = 8 * time.Second
)

// ErrNoSocket means that the container was started without the socket's directory.
var ErrNoSocket = errors.New("this container has no " + lxcspec.HostSocketDir + ", because an older version of keepone has started it. Run on a node, when a short outage of the front-end is acceptable: `keepone service restart SERVICE`")

// Ask sends a request to the socket in dir and returns the last line of the response. It passes the progress to
// say. While keeponed does not respond, it tries again.
func Ask(ctx context.Context, dir string, r Request, say func(string)) (Answer, error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return Answer{}, ErrNoSocket
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	heard := time.Now()
	for pause := firstRetry; ; pause = min(2*pause, maxRetry) {
		answer, connected, err := tryRequest(ctx, Path(dir), r, say)
		if err == nil && !answer.Again {
			return answer, nil
		}
		if err == nil {
			err = errors.New(answer.Text)
		}
		if connected {
			heard = time.Now()
		}
		if time.Since(heard)+pause > away {
			return Answer{}, fmt.Errorf("keeponed does not respond: it is down on the node of this service, or the cluster document has no opennebula probe for the service: %w", err)
		}
		if clock.Pause(ctx, pause) != nil {
			return Answer{}, fmt.Errorf("no response from keeponed: %w: %w", context.Cause(ctx), err)
		}
	}
}

// tryRequest makes one attempt. connected is true if keeponed has accepted the connection.
func tryRequest(ctx context.Context, path string, r Request, say func(string)) (a Answer, connected bool, err error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", path)
	if err != nil {
		return Answer{}, false, err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	line, err := json.Marshal(r)
	if err != nil {
		return Answer{}, true, fmt.Errorf("encode request: %w", err)
	}
	if _, err := conn.Write(append(line, '\n')); err != nil {
		return Answer{}, true, err
	}
	for in := bufio.NewReader(conn); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return Answer{}, true, fmt.Errorf("read response: %w", err)
		}
		var a Answer
		if err := json.Unmarshal(line, &a); err != nil {
			return Answer{}, true, fmt.Errorf("read response: %w", err)
		}
		if a.Last {
			return a, true, nil
		}
		say(a.Text)
	}
}
