package xmlrpc

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"
)

// AuthFile contains the login of oneadmin in a front-end, as USER:PASSWORD. OpenNebula's own tools and hooks use it.
const AuthFile = "/var/lib/one/.one/one_auth"

// Exec runs a command in the front-end's container, and returns its exit code and output.
type Exec = func(ctx context.Context, argv []string) (code int, output string, err error)

// Login finds a session that oned accepts: the configured one, or that of the front-end's AuthFile. It reads the file
// whenever oned refuses a session, so it follows a new password, and an older one after a rollback. The password is
// only kept in memory.
type Login struct {
	exec Exec

	mu sync.Mutex
	// accepted is the session that oned took in place of replaced, which was configured then.
	accepted, replaced string
	inFile             string
	readAt             time.Time
}

const (
	// noSession is sent while no login is known. Its refusal shows that oned responds.
	noSession = "keepone:keepone"
	// rereadAfter spares the container a command for each call while its database is down, and oned refuses every login.
	rereadAfter = time.Second
)

// NewLogin returns the Login of the front-end in which exec runs commands. Without exec it only uses the configured session.
func NewLogin(exec Exec) *Login { return &Login{exec: exec} }

// Call passes sessions to call until oned does not refuse one, and returns the last result. configured may be empty. A
// repetition is safe, because oned authenticates a call before it does anything.
func (l *Login) Call(ctx context.Context, configured string, call func(session string) error) error {
	first := l.preferred(configured)
	err := call(first)
	if !isUnauthenticated(err) {
		return err
	}
	for _, session := range []string{configured, l.read(ctx)} {
		if session == "" || session == first {
			continue
		}
		err = call(session)
		if !isUnauthenticated(err) {
			l.prefer(session, configured)
			return err
		}
	}
	return err
}

func isUnauthenticated(err error) bool {
	var refusal *Refusal
	return errors.As(err, &refusal) && refusal.Code == CodeAuthentication
}

func (l *Login) preferred(configured string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.accepted != "" && l.replaced == configured {
		return l.accepted
	}
	return cmp.Or(configured, noSession)
}

func (l *Login) prefer(session, configured string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accepted = session
	l.replaced = configured
}

// read returns the session in AuthFile, or "" if it can't be read.
func (l *Login) read(ctx context.Context) string {
	l.mu.Lock()
	session, isFresh := l.inFile, time.Since(l.readAt) < rereadAfter
	l.mu.Unlock()
	if isFresh || l.exec == nil {
		return session
	}
	code, output, err := l.exec(ctx, []string{"cat", AuthFile})
	if err != nil {
		return session // the container is busy or gone, which says nothing about the file
	}
	session = ""
	if code == 0 {
		session = strings.TrimSpace(output)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFile = session
	l.readAt = time.Now()
	return session
}

// RefusedSessions describes the sessions that Call has tried. user is that of the configured one, if there is one.
func RefusedSessions(user string) string {
	if user == "" {
		return "the login in " + AuthFile + " of the container"
	}
	return "the password in the cluster document for " + user + ", and the login in " + AuthFile + " of the container"
}
