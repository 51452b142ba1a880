package hostsocket

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Limits of one socket. OpenNebula may request the fencing of a hundred hosts at once if its network fails. Any
// process of the container may connect, so each connection counts, also one without a request.
const (
	maxLine        = 4 << 10
	maxHost        = 255
	requestTimeout = 2 * time.Second // until the line has arrived
	writeTimeout   = 5 * time.Second
	answerTimeout  = 25 * time.Minute // longer than the handler needs, which may wait 15 minutes for a reboot
	maxConnections = 128              // at the same time
	burst          = 256              // connections after a quiet time
	refill         = time.Second / 4  // then one in this time
	acceptPause    = 100 * time.Millisecond
)

// Handler handles the requests of one service's container.
type Handler interface {
	// Fence returns when the host is fenced, or why it is not.
	Fence(ctx context.Context, host string, say func(string)) Answer
	State(ctx context.Context, host string) Answer
	List(ctx context.Context) Answer
}

// Options contains the settings and dependencies of a server.
type Options struct {
	Dir     string // directory of the socket
	Handler Handler
	// IsInside reports whether a process belongs to the service's container.
	IsInside func(pid int) (bool, error)
	// IsAdmin reports whether the user of such a process may have hosts fenced: IsAdmin of this package.
	IsAdmin func(pid int, uid uint32) (bool, error)
	Log     *slog.Logger
}

// Server serves one socket.
type Server struct {
	Options
	listener *net.UnixListener
	slots    chan struct{}
	rate     bucket // only accept uses it
	ctx      context.Context
	cancel   context.CancelFunc
	wait     sync.WaitGroup
}

// MakeDir creates the directory of a socket. The directory must exist when the container starts.
func MakeDir(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return fmt.Errorf("create directory of host socket: %w", err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("create directory of host socket: %w", err)
	}
	return os.Chmod(dir, 0o755) //nolint:gosec // every user of the container may ask for states
}

// Listen serves the socket until Close. It replaces that of an earlier daemon.
func Listen(o Options) (*Server, error) {
	if err := MakeDir(o.Dir); err != nil {
		return nil, err
	}
	// A client finds the old socket or the new one, and never a new one that refuses its user.
	path := Path(o.Dir)
	made := filepath.Join(o.Dir, ".new")
	if err := os.Remove(made); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("listen for hosts: %w", err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: made, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen for hosts: %w", err)
	}
	l.SetUnlinkOnClose(false)
	if err := errors.Join(os.Chmod(made, 0o666), os.Rename(made, path)); err != nil { //nolint:gosec // IsInside decides
		return nil, errors.Join(fmt.Errorf("listen for hosts: %w", err), l.Close())
	}
	s := &Server{Options: o, listener: l, slots: make(chan struct{}, maxConnections), rate: bucket{left: burst, at: time.Now()}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.wait.Go(s.accept)
	return s, nil
}

// Close removes the socket, cancels all requests and waits for them.
func (s *Server) Close() error {
	s.cancel()
	removed := os.Remove(Path(s.Dir))
	if errors.Is(removed, os.ErrNotExist) {
		removed = nil
	}
	err := errors.Join(removed, s.listener.Close())
	s.wait.Wait()
	return err
}

func (s *Server) accept() {
	for s.ctx.Err() == nil {
		conn, err := s.listener.AcceptUnix()
		if err == nil && s.begin(conn) {
			continue
		}
		select {
		case <-time.After(acceptPause): // out of file descriptors, or a process that connects in a loop
		case <-s.ctx.Done():
		}
	}
}

// begin serves a connection in the background. It returns false if there are too many.
func (s *Server) begin(conn *net.UnixConn) bool {
	if s.rate.take(time.Now()) {
		select {
		case s.slots <- struct{}{}:
			s.wait.Go(func() {
				defer func() { <-s.slots }()
				s.serve(conn)
			})
			return true
		default:
		}
	}
	s.write(conn, Answer{Last: true, Again: true, Text: "keepone gets too many requests from this container"})
	_ = conn.Close()
	return false
}

// serve handles one request, and cancels it when the client disconnects.
func (s *Server) serve(conn *net.UnixConn) {
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(s.ctx, answerTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })()
	refuse := func(why string) {
		s.Log.Warn("request to fence hosts refused", "dir", s.Dir, "reason", why)
		s.write(conn, Answer{Last: true, Text: "refused: " + why})
	}
	peer, why := s.admit(conn)
	if why != "" {
		refuse(why)
		return
	}
	_ = conn.SetReadDeadline(time.Now().Add(requestTimeout))
	in := bufio.NewReader(io.LimitReader(conn, maxLine))
	line, err := in.ReadBytes('\n')
	if err != nil {
		s.write(conn, Answer{Last: true, Text: fmt.Sprintf("refused: a request is one line of at most %d bytes", maxLine)})
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	r, why := parse(line)
	if why != "" {
		s.write(conn, Answer{Last: true, Text: "refused: " + why})
		return
	}
	if r.Action == Fence {
		why = s.mayFence(peer)
	}
	if why != "" {
		refuse(why)
		return
	}
	var hangUp sync.WaitGroup
	defer hangUp.Wait()
	hangUp.Go(func() { // the client sends nothing more: this returns when it hangs up
		_, _ = in.ReadByte()
		cancel()
	})
	answer := s.answer(ctx, r, func(text string) { s.write(conn, Answer{Text: text}) })
	answer.Last = true
	if !answer.OK && s.ctx.Err() != nil { // this daemon is stopping, and the next one knows the result
		answer.Again = true
	}
	s.write(conn, answer)
	cancel()
}

// admit returns the peer process as the kernel reports it, or the reason why it may not send requests.
func (s *Server) admit(conn *net.UnixConn) (peer *unix.Ucred, why string) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err.Error()
	}
	var failed error
	if err := raw.Control(func(fd uintptr) {
		peer, failed = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil || failed != nil {
		return nil, errors.Join(err, failed).Error()
	}
	switch inside, err := s.IsInside(int(peer.Pid)); {
	case err != nil:
		return nil, fmt.Sprintf("process %d can't be checked: %v", peer.Pid, err)
	case !inside:
		return nil, fmt.Sprintf("process %d does not belong to the service's container", peer.Pid)
	}
	return peer, ""
}

// mayFence returns why a process of the container may not have hosts fenced.
func (s *Server) mayFence(peer *unix.Ucred) string {
	switch admin, err := s.IsAdmin(int(peer.Pid), peer.Uid); {
	case err != nil:
		return fmt.Sprintf("the user of process %d can't be checked: %v", peer.Pid, err)
	case !admin:
		return "only root and oneadmin are permitted to fence a host"
	}
	return ""
}

// parse returns the request in a line, or why it is none.
func parse(line []byte) (r Request, why string) {
	if err := json.Unmarshal(line, &r); err != nil {
		return r, "the request is not JSON"
	}
	switch {
	case r.Action != Fence && r.Action != State && r.Action != List:
		return r, "only fence, state and list are possible here"
	case r.Action != List && !isHostName(r.Host):
		return r, "the request has no valid host name"
	}
	return r, ""
}

func (s *Server) answer(ctx context.Context, r Request, say func(string)) Answer {
	switch r.Action {
	case List:
		return s.Handler.List(ctx)
	case State:
		return s.Handler.State(ctx, r.Host)
	}
	return s.Handler.Fence(ctx, r.Host, say)
}

// isHostName reports whether a string can be the name of a host in OpenNebula: a host name or an address.
func isHostName(text string) bool {
	if text == "" || text[0] == '-' || len(text) > maxHost {
		return false
	}
	for _, r := range text {
		isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		isDigit := r >= '0' && r <= '9'
		if !isLetter && !isDigit && !strings.ContainsRune("-_.:", r) {
			return false
		}
	}
	return true
}

// write sends a line. An error means that the client has gone, which its reader notices too.
func (s *Server) write(conn *net.UnixConn, a Answer) {
	line, err := json.Marshal(a)
	if err != nil {
		s.Log.Warn("encode response about hosts", "err", err)
		return
	}
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, _ = conn.Write(append(line, '\n'))
}

// bucket limits the rate of connections.
type bucket struct {
	left int
	at   time.Time // when left was last updated
}

// take reports whether another connection is allowed now.
func (b *bucket) take(now time.Time) bool {
	if more := int(now.Sub(b.at) / refill); more > 0 {
		b.left, b.at = min(burst, b.left+more), now
	}
	if b.left == 0 {
		return false
	}
	b.left--
	return true
}
