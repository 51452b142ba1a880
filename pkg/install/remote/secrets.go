package remote

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"
)

// secretFiles are files on a node that exist only as long as one ssh session.
type secretFiles struct {
	dir   string // on the node: line and, if there are any, answers
	close func()
}

// secretsScript reads the two files from standard input, each as a line of base64. It prints their
// folder and removes it when its standard input ends: when the session is closed, and also when the
// connection is lost. $1 limits that to seconds.
const secretsScript = `umask 077 && dir=$(mktemp -d /run/keepone-join.XXXXXX) || exit 1
trap 'rm -rf "$dir"' EXIT
trap 'exit 1' HUP INT TERM PIPE
for name in line answers; do
	IFS= read -r text || exit 1
	[ -z "$text" ] || printf %s "$text" | base64 -d >"$dir/$name" || exit 1
done
echo "$dir"
timeout "$1" cat >/dev/null`

// putSecrets writes the join line and the answers, which may be empty, to the node. Only root can
// read them. They are removed by close, or when the connection ends.
func (n sshNode) putSecrets(ctx context.Context, line, answers string) (secretFiles, error) {
	const closeLimit = 10 * time.Second
	session, cancel := context.WithCancel(ctx)
	slow := time.AfterFunc(connectLimit, cancel)
	cmd := n.command(session, nil, secretsScript, []string{fmt.Sprint(int(connectLimit.Seconds()))})
	cmd.Stderr = withoutReturns{n.err}
	in, err := cmd.StdinPipe()
	if err != nil {
		cancel()
		return secretFiles{}, err
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return secretFiles{}, n.explain(ctx, err)
	}
	end := func() error {
		ended := time.AfterFunc(closeLimit, cancel)
		defer cancel()
		defer ended.Stop()
		return errors.Join(in.Close(), cmd.Wait())
	}
	_, err = fmt.Fprintf(in, "%s\n%s\n", base64.StdEncoding.EncodeToString([]byte(line)), base64.StdEncoding.EncodeToString([]byte(answers)))
	dir := ""
	if err == nil {
		dir, err = bufio.NewReader(out).ReadString('\n')
	}
	if stopped := !slow.Stop(); err != nil || stopped {
		if ended := end(); ended != nil { // the exit code of ssh says more than a closed pipe
			err = ended
		}
		if stopped {
			return secretFiles{}, fmt.Errorf("send the join line: %s did not answer in time", n.target)
		}
		return secretFiles{}, fmt.Errorf("send the join line: %w", n.explain(ctx, err))
	}
	return secretFiles{dir: strings.TrimSpace(dir), close: func() { _ = end() }}, nil // the script removes the files in any case
}
