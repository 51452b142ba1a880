package remote

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// secretFiles are files on a node that exist only as long as one ssh session.
type secretFiles struct {
	dir   string // on the node: line and, if there are any, answers
	close func()
}

// secretsScript reads the two files from standard input, each as a line of base64, and prints their folder. It
// removes the folder when standard input is closed, which includes a lost connection, or after $1 seconds.
const secretsScript = `umask 077 && dir=$(mktemp -d /run/keepone-join.XXXXXX) || exit 1
trap 'rm -rf "$dir"' EXIT
trap 'exit 1' HUP INT TERM PIPE
for name in line answers; do
	IFS= read -r text || exit 1
	[ -z "$text" ] || printf %s "$text" | base64 -d >"$dir/$name" || exit 1
done
echo "$dir"
timeout "$1" cat >/dev/null`

// putSecrets writes the join line and the answers, which may be empty, to the node. Only root can read them. They
// are removed by close, or when the connection is lost.
func (n sshNode) putSecrets(ctx context.Context, line, answers string) (secretFiles, error) {
	const closeTimeout = 10 * time.Second
	// The session outlives this function, so its timeouts are timers and not a deadline.
	sessionCtx, cancel := context.WithCancel(ctx)
	sendTimer := time.AfterFunc(connectTimeout, cancel)
	seconds := fmt.Sprint(int(connectTimeout.Seconds()))
	session, err := n.client.Start(sessionCtx, scriptLine(secretsScript, []string{seconds}), withoutReturns{n.err})
	if err != nil {
		cancel()
		return secretFiles{}, n.explain(ctx, err)
	}
	closeSession := func() error {
		closeTimer := time.AfterFunc(closeTimeout, cancel)
		defer cancel()
		defer closeTimer.Stop()
		return errors.Join(session.Stdin.Close(), session.Wait())
	}

	dir, err := sendSecrets(session, line, answers)
	hasTimedOut := !sendTimer.Stop()
	if err == nil && !hasTimedOut {
		return secretFiles{dir: dir, close: func() { _ = closeSession() }}, nil // the script removes the files in any case
	}
	if closeErr := closeSession(); closeErr != nil { // the exit code of ssh says more than a closed pipe
		err = closeErr
	}
	if hasTimedOut {
		return secretFiles{}, fmt.Errorf("send the join line: %s did not respond in time", n.target)
	}
	return secretFiles{}, fmt.Errorf("send the join line: %w", n.explain(ctx, err))
}

// sendSecrets writes the input of secretsScript, and returns the folder that the script prints.
func sendSecrets(session *ssh.Session, line, answers string) (dir string, err error) {
	encode := base64.StdEncoding.EncodeToString
	if _, err := fmt.Fprintf(session.Stdin, "%s\n%s\n", encode([]byte(line)), encode([]byte(answers))); err != nil {
		return "", err
	}
	dir, err = bufio.NewReader(session.Stdout).ReadString('\n')
	return strings.TrimSpace(dir), err
}
