package guard

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// guard.sock takes datagrams "ID VERB ARGS" and responds with "ID TEXT". A request and its response are one
// datagram each, so that a client that does not read can't block the guard.
const (
	controlName = "guard.sock"
	maxRequest  = 512
	maxAnswer   = 64 << 10
)

type controlSocket struct {
	guard  *Guard
	socket int
	path   string
}

func (c *controlSocket) open(runDir string) error {
	c.path = filepath.Join(runDir, controlName)
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open control socket: %w", err)
	}
	_ = os.Remove(c.path)        // left by a guard that was killed. systemd never runs two guards
	err = unix.Fchmod(fd, 0o600) // bind creates the file with this mode
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrUnix{Name: c.path})
	}
	if err == nil {
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PASSCRED, 1)
	}
	if err != nil {
		_ = unix.Close(fd)
		return fmt.Errorf("bind control socket %s: %w", c.path, err)
	}
	c.socket = fd
	return nil
}

func (c *controlSocket) close() {
	_ = unix.Close(c.socket)
	_ = os.Remove(c.path)
}

// serve handles the requests that are waiting.
func (c *controlSocket) serve() {
	buf, oob := make([]byte, maxRequest), make([]byte, unix.CmsgSpace(unix.SizeofUcred))
	for range maxReceive {
		n, oobn, _, from, err := unix.Recvmsg(c.socket, buf, oob, unix.MSG_DONTWAIT|unix.MSG_CMSG_CLOEXEC)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return
		}
		if from == nil || !allowed(oob[:oobn]) {
			continue
		}
		id, request, _ := strings.Cut(string(buf[:n]), " ")
		answer := id + " " + c.guard.answer(strings.Fields(request))
		_ = unix.Sendto(c.socket, []byte(answer), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, from)
	}
}

// allowed reports whether a request is from root or from the guard's own user.
func allowed(oob []byte) bool {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil || len(messages) != 1 {
		return false
	}
	cred, err := unix.ParseUnixCredentials(&messages[0])
	return err == nil && (cred.Uid == 0 || int(cred.Uid) == os.Geteuid())
}

// answer returns the response to a request, which is given as its words without the ID.
func (g *Guard) answer(request []string) string {
	switch {
	case len(request) == 3 && request[0] == "lease":
		epoch, err := strconv.ParseUint(request[2], 10, 64)
		if err != nil {
			return "error no epoch"
		}
		until, ok := g.Lease(GrantID{core.ServiceName(request[1]), core.Epoch(epoch)})
		if !ok {
			return "none"
		}
		return "until " + strconv.FormatInt(int64(until), 10)
	case len(request) == 1 && request[0] == "healthy":
		g.ReportDaemonHealthy()
		return "ok"
	case len(request) == 1 && request[0] == "status":
		text, err := json.Marshal(g.status(g.Node.Now()))
		if err != nil {
			return "error " + err.Error()
		}
		return "status " + string(text)
	}
	return "error unknown request"
}
