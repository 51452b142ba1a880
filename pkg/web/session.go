package web

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// A browser exchanges its token for a session. The session is signed with the hash of the token, which every node
// has. So a login needs no quorum, every node accepts the session, and it expires with its token. Only the end of a
// session is stored, see logout.go.

// SessionLife is how long a browser stays logged in, unless its token expires earlier.
const SessionLife = 30 * 24 * time.Hour

const (
	sessionPrefix = "keepone_session_"
	sessionFormat = "%s %d %s" // ID, beginning and role, with dots for the blanks in a cookie
)

// User is the owner of a token or of a session.
type User struct {
	Name string
	Role Role
	// Pass is the user's session with the role view, or empty for a token. A browser sends its cookie only to the node
	// that set it, so a page takes the pass along to another node. Scripts can read it, so it never has the role operate.
	Pass string `json:",omitempty"`
	// NeedsToken means that the user has come with a pass, and would get a higher role by entering the token.
	NeedsToken bool `json:",omitempty"`
}

// LogIn requests a session for the token or the pass of a Request.
type LogIn struct {
	Previous string // the browser's cookie on this node, if any
}

// LoggedIn contains the value of the browser's cookie, and its owner.
type LoggedIn struct {
	Session string
	User    User
}

// session is one login of one browser, on all nodes.
type session struct {
	ID    string
	Began core.Time
}

// visitor is the result of checking a secret.
type visitor struct {
	name    string
	token   storedToken
	role    Role
	session session // zero if the secret is the token itself
}

func (v visitor) hasSession() bool { return v.session.ID != "" }

func (v visitor) user() User {
	user := User{Name: v.name, Role: v.role, NeedsToken: v.role != v.token.Role}
	if v.hasSession() {
		v.role = RoleView
		user.Pass = v.cookie()
	}
	return user
}

// cookie returns the signed session.
func (v visitor) cookie() string {
	text := sessionPrefix + strings.ReplaceAll(fmt.Sprintf(sessionFormat, v.session.ID, int64(v.session.Began), v.role), " ", ".")
	mac := hmac.New(sha256.New, []byte(v.token.Hash))
	mac.Write([]byte(text))
	return fmt.Sprintf("%s.%x", text, mac.Sum(nil))
}

// parseCookie returns what a cookie claims, without a check of its signature. It returns false for any other secret.
func parseCookie(secret string) (visitor, bool) {
	var v visitor
	text, isSession := strings.CutPrefix(secret, sessionPrefix)
	if !isSession {
		return v, false
	}
	_, err := fmt.Sscanf(strings.ReplaceAll(text, ".", " "), sessionFormat, &v.session.ID, (*int64)(&v.session.Began), &v.role)
	return v, err == nil
}

// ownerOf returns the owner of a token or of a session, if neither has expired. Its timing reveals nothing about a valid
// secret.
func ownerOf(s *core.State, secret string, now core.Time) (visitor, bool) {
	v, isSession := parseCookie(secret)
	hash := hashWebToken(secret)
	for name, row := range tokenTable.All(s) {
		v.name, v.token = name, row.Value
		switch {
		case now >= expires(row):
		case !isSession && v.token.Hash == hash:
			return visitor{name: name, token: v.token, role: v.token.Role}, true
		case isSession && hmac.Equal([]byte(v.cookie()), []byte(secret)):
			mayHaveRole := v.role == RoleView || v.role == v.token.Role // the owner of a token can sign too
			return v, mayHaveRole && now < v.session.Began.Add(SessionLife)
		}
	}
	return visitor{}, false
}

// visitorOf returns the owner of a valid token, or of a session that has not ended.
func (s *Server) visitorOf(secret string) (visitor, error) {
	state := s.Cluster.State()
	if state.Spec.Cluster == "" {
		return visitor{}, &rpc.Error{Code: rpc.CodeNoQuorum, Message: string(s.Node) + " does not have the cluster's state yet, so it knows no tokens: try another node"}
	}
	v, isValid := ownerOf(&state, secret, s.Cluster.Now())
	switch {
	case isValid && v.hasSession() && s.logouts.of(&state, v.token).contains(v.session):
		return visitor{}, rpc.Refuse("you have logged out. Enter your token to log in again")
	case isValid:
		return v, nil
	case !s.IsCurrent():
		return visitor{}, &rpc.Error{Code: rpc.CodeNoQuorum, Message: string(s.Node) + " has just started without a leader, and may not know this token yet: try another node"}
	case strings.HasPrefix(secret, sessionPrefix):
		return visitor{}, rpc.Refuse("your login is not valid any more: it has expired, or its token is revoked. Enter a token to log in again")
	}
	return visitor{}, rpc.Refuse("this token is not valid: it is mistyped, expired or revoked. `keepone web token add` creates a new one")
}

// logIn returns the cookie for a visitor who has brought a token or a pass. A browser keeps one session on all nodes,
// so that one logout ends it everywhere.
func (s *Server) logIn(ctx context.Context, v visitor, ask LogIn) LoggedIn {
	previous, err := s.visitorOf(ask.Previous)
	wasLoggedIn := err == nil && previous.hasSession()
	isSameOwner := wasLoggedIn && previous.name == v.name
	switch {
	case v.hasSession() && isSameOwner:
		v.role = previous.role
	case v.hasSession() && wasLoggedIn: // a link does not replace the token that the visitor has entered here
		return LoggedIn{Session: ask.Previous, User: previous.user()}
	case v.hasSession():
	case isSameOwner:
		v.session = previous.session
	default:
		// The time of a node without a leader may be behind that of sessions that have ended.
		state := s.Cluster.State()
		began := max(s.Cluster.Now(), s.logouts.of(&state, v.token).Before)
		v.session = session{ID: rand.Text(), Began: began}
	}
	if wasLoggedIn && previous.session != v.session {
		s.logOut(ctx, previous) // the browser could not end it afterwards
	}
	return LoggedIn{Session: v.cookie(), User: v.user()}
}
