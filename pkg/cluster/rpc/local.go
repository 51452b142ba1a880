package rpc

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
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
)

// Group may read over the local socket. Changes need root.
const Group = "keepone"

const (
	maxLine         = 4 << 20 // several times the size of a cluster document
	requestTimeout  = 5 * time.Second
	maxLocal        = 128
	firstLineBuffer = 4 << 10
)

// Socket returns the path of the daemon's local socket.
func Socket(runDir string) string { return filepath.Join(runDir, "keeponed.sock") }

// Access is what a caller of the local socket may do.
type Access uint8

// The accesses.
const (
	AccessNone Access = iota
	AccessRead
	AccessChange
)

// Caller is the process at the other end of the local socket, from the kernel (SO_PEERCRED).
type Caller struct {
	PID      int
	UID, GID uint32
	Access   Access

	sudoUser string // as the client says
}

// userName matches the names that the history accepts from a client.
// A counted repetition of all letters would add 10 ms to the start of each program.
var userName = regexp.MustCompile(`^[\pL\pN_.@\\$-]+$`)

const maxUserName = 64 // characters

// Name returns the caller's name for the history. For root it is that of the user behind sudo, which only root can claim.
func (c Caller) Name() string {
	isValid := userName.MatchString(c.sudoUser) && utf8.RuneCountInString(c.sudoUser) <= maxUserName
	if c.UID == 0 && isValid {
		return c.sudoUser
	}
	if u, err := user.LookupId(strconv.FormatUint(uint64(c.UID), 10)); err == nil {
		return u.Username
	}
	return fmt.Sprintf("uid %d", c.UID)
}

// LocalHandler serves one method. It may send lines while it works, and returns the last one. ctx
// is cancelled when the caller disconnects or the daemon stops, so an operation that must survive Ctrl-C
// must not depend on it.
type LocalHandler func(ctx context.Context, c Caller, body json.RawMessage, send func(any) error) (any, error)

// Typed returns a handler that decodes the request first.
func Typed[In any](h func(ctx context.Context, c Caller, in In, send func(any) error) (any, error)) LocalHandler {
	return func(ctx context.Context, c Caller, body json.RawMessage, send func(any) error) (any, error) {
		var in In
		if err := format1.Unmarshal(body, &in); err != nil {
			return nil, Refuse("read request: %v", err)
		}
		return h(ctx, c, in, send)
	}
}

type localMethod struct {
	need   Access
	handle LocalHandler
}

// line is one line of a response. The last one has Result or Error.
type line struct {
	Event  json.RawMessage `json:"event,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  *Error          `json:"error,omitempty"`
}

type localRequest struct {
	Method string          `json:"method"`
	Body   json.RawMessage `json:"body,omitempty"`
	// SudoUser is the user who has become root to send the request.
	SudoUser string `json:"sudoUser,omitempty"`
}

// Local serves the daemon's socket: one request per connection, in JSON lines.
type Local struct {
	log     *slog.Logger
	methods map[string]localMethod
	access  func(uid uint32) Access

	mu        sync.Mutex
	l         net.Listener
	ctx       context.Context
	cancel    context.CancelFunc
	slots     chan struct{}
	rootSlots chan struct{}
	wait      sync.WaitGroup
}

// NewLocal returns a server without handlers.
func NewLocal(log *slog.Logger) *Local {
	ctx, cancel := context.WithCancel(context.Background())
	return &Local{
		log: log, methods: map[string]localMethod{}, ctx: ctx, cancel: cancel,
		slots: make(chan struct{}, maxLocal), rootSlots: make(chan struct{}, maxLocal), access: accessOf,
	}
}

// accessOf returns the access of a user. The socket's mode admits only root and the group.
func accessOf(uid uint32) Access {
	if uid == 0 || int(uid) == os.Geteuid() {
		return AccessChange
	}
	return AccessRead
}

// Handle serves a method for callers with at least the given access. It must be called before
// Listen.
func (s *Local) Handle(method string, need Access, h LocalHandler) {
	s.methods[method] = localMethod{need, h}
}

// Listen opens the socket with mode 0660 for root and the group keepone, or 0600 if there is no
// such group. It replaces the socket of a dead daemon, but not of a running one.
func (s *Local) Listen(path string) error {
	if c, err := dialLocal(context.Background(), path); err == nil {
		c.Close()
		return fmt.Errorf("listen on %s: another keeponed is listening there", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("listen on %s: %w", path, err)
	}
	l, err := listenPrivately(path) // no other access between bind and chmod
	if err != nil {
		return fmt.Errorf("listen on %s: %w", path, err)
	}
	if g, err := user.LookupGroup(Group); err == nil {
		gid, _ := strconv.Atoi(g.Gid)
		if err := errors.Join(os.Chown(path, -1, gid), os.Chmod(path, 0o660)); err != nil {
			l.Close()
			return fmt.Errorf("open %s to group %s: %w", path, Group, err)
		}
	}
	s.mu.Lock()
	s.l = l
	s.mu.Unlock()
	s.wait.Add(1)
	go s.accept(l)
	return nil
}

// listenPrivately creates a socket file with mode 0600. Linux takes the mode from the socket. The umask is no way to set it,
// because that would also apply to the files and programs that other goroutines create meanwhile.
func listenPrivately(path string) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error {
		var chmodErr error
		err := socket.Control(func(fd uintptr) { chmodErr = unix.Fchmod(int(fd), 0o600) })
		return errors.Join(err, chmodErr)
	}}
	return config.Listen(context.Background(), "unix", path)
}

func (s *Local) accept(l net.Listener) {
	defer s.wait.Done()
	for s.ctx.Err() == nil {
		conn, err := l.Accept()
		if err != nil {
			if s.ctx.Err() == nil {
				s.log.Warn("accept on local socket", "err", err)
				select {
				case <-time.After(100 * time.Millisecond): // out of file descriptors: wait for some
				case <-s.ctx.Done():
				}
			}
			continue
		}
		slots := s.slots
		if caller, err := callerOf(conn.(*net.UnixConn)); err == nil && s.access(caller.UID) == AccessChange {
			slots = s.rootSlots // readers can't use up the slots of root
		}
		select {
		case slots <- struct{}{}:
		default:
			conn.Close()
			continue
		}
		s.wait.Add(1)
		go func() {
			defer s.wait.Done()
			defer func() { <-slots }()
			defer conn.Close()
			s.serve(conn.(*net.UnixConn))
		}()
	}
}

// serve reads one request and writes the response.
func (s *Local) serve(conn *net.UnixConn) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	var writing sync.Mutex
	write := func(l line) error {
		text, err := json.Marshal(l)
		if err != nil {
			return fmt.Errorf("encode response: %w", err)
		}
		writing.Lock()
		defer writing.Unlock()
		conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err = conn.Write(append(text, '\n'))
		return err
	}
	conn.SetReadDeadline(time.Now().Add(requestTimeout))
	r := bufio.NewReaderSize(io.LimitReader(conn, maxLine), firstLineBuffer)
	text, err := r.ReadBytes('\n')
	if err != nil {
		return // the caller left, or sent too much
	}
	conn.SetReadDeadline(time.Time{})
	var wait sync.WaitGroup
	defer wait.Wait()
	wait.Add(1)
	go func() { // the caller sends nothing more: the next read returns when it disconnects
		defer wait.Done()
		r.ReadByte()
		cancel()
	}()
	result, err := s.run(ctx, conn, text, func(event any) error {
		raw, err := format1.Marshal(event)
		if err != nil {
			return fmt.Errorf("encode event: %w", err)
		}
		return write(line{Event: raw})
	})
	if err != nil {
		write(line{Error: asError(err)})
	} else {
		write(line{Result: result})
	}
	cancel()
}

func (s *Local) run(ctx context.Context, conn *net.UnixConn, text []byte, send func(any) error) (json.RawMessage, error) {
	var req localRequest
	if err := json.Unmarshal(text, &req); err != nil {
		return nil, Refuse("request is not JSON: %v", err)
	}
	m, ok := s.methods[req.Method]
	if !ok {
		return nil, Refuse("keeponed does not know %q: command and daemon are of different versions", req.Method)
	}
	caller, err := callerOf(conn)
	if err != nil {
		return nil, err
	}
	caller.Access = s.access(caller.UID)
	caller.sudoUser = req.SudoUser
	if caller.Access < m.need {
		return nil, Refuse("%s is not permitted to do this: only root may change the cluster; members of group %s have read-only access", caller.Name(), Group)
	}
	result, err := m.handle(ctx, caller, req.Body, send)
	if err != nil {
		return nil, err
	}
	return format1.Marshal(result)
}

func callerOf(conn *net.UnixConn) (Caller, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return Caller{}, fmt.Errorf("identify caller: %w", err)
	}
	var cred *unix.Ucred
	var inner error
	if err := raw.Control(func(fd uintptr) {
		cred, inner = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil {
		return Caller{}, fmt.Errorf("identify caller: %w", err)
	}
	if inner != nil {
		return Caller{}, fmt.Errorf("identify caller: %w", inner)
	}
	return Caller{PID: int(cred.Pid), UID: cred.Uid, GID: cred.Gid}, nil
}

// Close stops listening, cancels the handlers' contexts and waits for them.
func (s *Local) Close() error {
	s.cancel()
	s.mu.Lock()
	l := s.l
	s.mu.Unlock()
	var err error
	if l != nil {
		err = l.Close()
	}
	s.wait.Wait()
	return err
}
