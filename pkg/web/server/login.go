package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

const (
	// cookieName begins with a prefix for which browsers require Secure, the path / and no domain.
	cookieName = "__Host-keepone"
	maxToken   = 200 // bytes
	// userTimeout is the timeout for checking a token. After its start keeponed waits up to 8 s for the newest
	// tokens.
	userTimeout = 10 * time.Second
)

// failedLogins limits the rate of failed logins. A token has 130 random bits, so the limits only save work.
type failedLogins struct {
	mu     sync.Mutex
	began  time.Time
	all    int
	failed map[netip.Prefix]int
	known  map[[sha256.Size]byte]known // tokens that were valid once, by their hashes: no limit applies to them
	// ended contains why each cookie was refused in this period. A browser sends it with every request, and that is no guess.
	ended map[[sha256.Size]byte]notLoggedInError
}

// known is the owner of a token.
type known struct {
	user    web.User
	checked time.Time // by keeponed
}

const (
	loginPeriod   = time.Minute
	maxFailed     = 300 // in one period
	maxFailedFrom = 10  // per address
	maxKnown      = 1000
	// checkedFor is how long keeponed's check of a token is cached for pages, so that a flood of requests does not
	// reach keeponed. keeponed itself checks the token of each action.
	checkedFor = time.Second
)

// wait returns how long an address has to wait until its next login, or 0 if it may log in now.
func (g *failedLogins) wait(from netip.Prefix, token string, now time.Time) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if since := now.Sub(g.began); since >= loginPeriod || since < 0 {
		g.began, g.all = now, 0
		g.failed = map[netip.Prefix]int{}
		g.ended = map[[sha256.Size]byte]notLoggedInError{}
	}
	_, isKnown := g.known[sha256.Sum256([]byte(token))]
	hasAttemptsLeft := g.all < maxFailed && g.failed[from] < maxFailedFrom
	if isKnown || hasAttemptsLeft {
		return 0
	}
	return g.began.Add(loginPeriod).Sub(now)
}

// recent returns the owner of a token that keeponed has just checked.
func (g *failedLogins) recent(token string, now time.Time) (web.User, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	k, has := g.known[sha256.Sum256([]byte(token))]
	age := now.Sub(k.checked)
	return k.user, has && age >= 0 && age < checkedFor
}

func (g *failedLogins) refused(from netip.Prefix, token string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.known, sha256.Sum256([]byte(token)))
	g.all++
	g.failed[from]++
}

// whyEnded returns why a cookie was refused in this period, or "".
func (g *failedLogins) whyEnded(cookie string, now time.Time) notLoggedInError {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(g.began) >= loginPeriod {
		return ""
	}
	return g.ended[sha256.Sum256([]byte(cookie))]
}

func (g *failedLogins) noteEnded(cookie string, why notLoggedInError) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.ended) < maxFailed {
		g.ended[sha256.Sum256([]byte(cookie))] = why
	}
}

// checkAgain makes the next request of each visitor wait for keeponed's check.
func (g *failedLogins) checkAgain() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for hash, k := range g.known {
		g.known[hash] = known{user: k.user}
	}
}

func (g *failedLogins) accepted(token string, user web.User, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.known == nil || len(g.known) >= maxKnown {
		g.known = map[[sha256.Size]byte]known{}
	}
	g.known[sha256.Sum256([]byte(token))] = known{user, now}
}

// addressOf returns the visitor's address. All addresses of an IPv6 network count as one, because a host may have
// any number of them.
func addressOf(r *http.Request) netip.Prefix {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	address, err := netip.ParseAddr(host)
	if err != nil {
		return netip.Prefix{}
	}
	bits := 64
	address = address.Unmap()
	if address.Is4() {
		bits = 32
	}
	network, _ := address.WithZone("").Prefix(bits) // the number of bits is valid
	return network
}

// notLoggedInError says why a visitor has to log in. It is empty if there was no token.
type notLoggedInError string

func (e notLoggedInError) Error() string { return string(e) }

// check returns the owner of a token.
func (s *Server) check(ctx context.Context, from netip.Prefix, token string) (web.User, error) {
	if wait := s.failedLogins.wait(from, token, time.Now()); wait > 0 {
		return web.User{}, notLoggedInError(fmt.Sprintf("Too many failed logins. Try again in %.0f s.", wait.Seconds()+1))
	}
	if user, fresh := s.failedLogins.recent(token, time.Now()); fresh {
		return user, nil
	}
	if len(token) > maxToken {
		s.failedLogins.refused(from, token)
		return web.User{}, notLoggedInError("This is not a token.")
	}
	ctx, cancel := context.WithTimeout(ctx, userTimeout)
	defer cancel()
	var user web.User
	err := s.daemon.Call(ctx, token, web.MethodUser, struct{}{}, nil, &user)
	if rpc.IsRefused(err) {
		s.failedLogins.refused(from, token)
		return web.User{}, notLoggedInError(terminal.Sentence(err.Error()))
	}
	if err == nil {
		s.failedLogins.accepted(token, user, time.Now())
	}
	return user, err
}

// visitor is the owner of a valid session.
type visitor struct {
	web.User
	token string // the value of the cookie
}

// visitorOf returns the owner of the session in the request's cookie.
func (s *Server) visitorOf(r *http.Request) (visitor, error) {
	cookie, err := r.Cookie(cookieName)
	if err != nil || cookie.Value == "" {
		return visitor{}, notLoggedInError("")
	}
	if why := s.failedLogins.whyEnded(cookie.Value, time.Now()); why != "" {
		return visitor{}, why
	}
	mayTry := s.failedLogins.wait(addressOf(r), cookie.Value, time.Now()) == 0
	user, err := s.check(r.Context(), addressOf(r), cookie.Value)
	if why, isRefused := errors.AsType[notLoggedInError](err); isRefused && mayTry {
		s.failedLogins.noteEnded(cookie.Value, why)
	}
	return visitor{user, cookie.Value}, err
}

func setCookie(w http.ResponseWriter, session string, life time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName, Value: session, Path: "/", MaxAge: int(life.Seconds()), Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
}

// refreshSeconds is how often a browser reloads a login page whose notice or error will pass. A cookie then works again.
const refreshSeconds = "10"

func (s *Server) showLogin(w http.ResponseWriter, r *http.Request) {
	notice := s.watcher.startNotice(r.Context())
	if notice != nil {
		w.Header().Set("Refresh", refreshSeconds)
	}
	s.write(w, http.StatusOK, func(w io.Writer) error { return page.LoginWithNotice(w, "", notice) })
}

// logIn accepts a token, or the pass from the page of another node.
func (s *Server) logIn(w http.ResponseWriter, r *http.Request) {
	secret := cmp.Or(r.PostFormValue("pass"), strings.TrimSpace(r.PostFormValue("token")))
	_, err := s.check(r.Context(), addressOf(r), secret)
	if err == nil {
		_, err = s.beginSession(w, r, secret)
	}
	if err != nil {
		s.refuseVisitor(w, r, err)
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// beginSession exchanges a token or a pass for a session, which becomes the browser's cookie.
func (s *Server) beginSession(w http.ResponseWriter, r *http.Request, secret string) (visitor, error) {
	var ask web.LogIn
	if cookie, err := r.Cookie(cookieName); err == nil && len(cookie.Value) <= maxToken {
		ask.Previous = cookie.Value
	}
	ctx, cancel := context.WithTimeout(r.Context(), userTimeout)
	defer cancel()
	var made web.LoggedIn
	err := s.daemon.Call(ctx, secret, web.MethodLogIn, ask, nil, &made)
	if rpc.IsRefused(err) {
		return visitor{}, notLoggedInError(terminal.Sentence(err.Error()))
	}
	if err != nil {
		return visitor{}, err
	}
	s.failedLogins.accepted(made.Session, made.User, time.Now())
	setCookie(w, made.Session, web.SessionLife)
	return visitor{made.User, made.Session}, nil
}

// logOut ends the session on all nodes, and makes the browser remove its cookie. Open pages of the session then show
// the login.
func (s *Server) logOut(w http.ResponseWriter, r *http.Request) {
	setCookie(w, "", -time.Second)
	if err := s.endSession(r); err != nil {
		s.log.Warn("a session of the web page was not ended", "err", err)
		problem := fmt.Sprintf("You may still be logged in on the other nodes, because %s can't end your session now. "+
			"Log out on the page of another node, or revoke your token with `keepone web token revoke NAME`.", s.node)
		s.write(w, http.StatusServiceUnavailable, func(w io.Writer) error { return page.LoginWithNotice(w, problem, nil) })
		return
	}
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}

// endSession returns an error if the session in the request's cookie may still be valid.
func (s *Server) endSession(r *http.Request) error {
	cookie, err := r.Cookie(cookieName)
	if err != nil || len(cookie.Value) > maxToken {
		return nil //nolint:nilerr // there is no session
	}
	if s.failedLogins.wait(addressOf(r), cookie.Value, time.Now()) > 0 {
		return errors.New("too many failed logins")
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), userTimeout) // the visitor may close the page
	defer cancel()
	err = s.daemon.Call(ctx, cookie.Value, web.MethodLogOut, struct{}{}, nil, &struct{}{})
	if rpc.IsRefused(err) { // it has ended already
		s.failedLogins.refused(addressOf(r), cookie.Value)
		return nil
	}
	s.failedLogins.checkAgain()
	s.streams.send(cookie.Value, reload)
	return err
}

// refuseVisitor shows the login page, with the reason.
func (s *Server) refuseVisitor(w http.ResponseWriter, r *http.Request, reason error) {
	if rpc.IsRefused(reason) { // the session has ended on another node while its check was cached here
		reason = notLoggedInError(terminal.Sentence(reason.Error()))
	}
	status, problem := http.StatusServiceUnavailable, s.noAnswer(reason)
	if why, ok := reason.(notLoggedInError); ok { //nolint:errorlint // check returns it unwrapped
		status, problem = http.StatusUnauthorized, string(why)
	}
	if problem == "" && r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		// The visitor followed a link from another site, such as in an email. Browsers omit the cookie then, but
		// send it when the page itself loads the next one.
		w.Header().Set("Refresh", "0")
	}
	notice := s.watcher.startNotice(r.Context())
	if notice != nil && status == http.StatusServiceUnavailable {
		problem = "" // it would advise another node, and those are off
		if r.Method != http.MethodGet {
			problem = "This node can't check a token until the cluster has started."
		}
	}
	isTemporary := notice != nil || status == http.StatusServiceUnavailable
	if isTemporary && r.Method == http.MethodGet && w.Header().Get("Refresh") == "" {
		w.Header().Set("Refresh", refreshSeconds)
	}
	s.write(w, status, func(w io.Writer) error { return page.LoginWithNotice(w, problem, notice) })
}

// noAnswer returns a message that says why keeponed did not respond, and what the visitor can do.
func (s *Server) noAnswer(reason error) string {
	if rpc.CodeOf(reason) == rpc.CodeNoQuorum { // keeponed did respond
		return sentence(reason.Error())
	}
	s.log.Debug("no response from keeponed", "err", reason)
	return fmt.Sprintf("keeponed on %s does not respond. Try again in a minute, or open the page of another node.", s.node)
}
