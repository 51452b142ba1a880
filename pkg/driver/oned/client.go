// Package oned calls the API of OpenNebula 6 and 7: hosts, virtual machines and hooks. It uses
// XML-RPC, which both versions have, and reads only what keepone needs.
package oned

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/httpconn"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Dial connects to an address, like net.Dialer.DialContext.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// Options of a Client.
type Options struct {
	Host netip.Addr // the front-end's address
	Port int        // 0: 2633
	Path string     // empty: /RPC2
	User string     // empty: only Login is used
	// Login finds the login in the front-end if oned refuses User. It may be nil.
	Login *xmlrpc.Login
	// Password in clear text. It never appears in an error.
	Password    string
	Dial        Dial // nil: over the network of this process
	MonitorPort int  // of monitord. 0: 4124
}

const (
	defaultPort = 2633
	defaultPath = "/RPC2"
	// callTimeout is the timeout for one call. oned responds from its database, and pauses for seconds while an
	// image is uploaded.
	callTimeout = 20 * time.Second
	// maxAnswer limits one response. A host takes up to 40 KiB with its devices, so it is enough for some 800
	// hosts. VMs are read in pages.
	maxAnswer = 32 << 20
)

// Client calls oned. It keeps no connection.
type Client struct {
	session, user string
	login         *xmlrpc.Login
	endpoint      xmlrpc.Endpoint
	monitord      string // its address
	dial          Dial
}

// New returns a client. It connects only when a method is called.
func New(o Options) *Client {
	if o.Port == 0 {
		o.Port = defaultPort
	}
	if o.Path == "" {
		o.Path = defaultPath
	}
	if o.Dial == nil {
		o.Dial = (&net.Dialer{}).DialContext
	}
	address := net.JoinHostPort(o.Host.String(), strconv.Itoa(o.Port))
	session := ""
	if o.User != "" {
		session = o.User + ":" + o.Password
	}
	return &Client{
		login:    cmp.Or(o.Login, xmlrpc.NewLogin(nil)),
		endpoint: xmlrpc.Endpoint{Dial: httpconn.Dial(o.Dial), URL: "http://" + address + requestPath(o.Path), MaxResponse: maxAnswer},
		session:  session,
		user:     o.User,
		monitord: net.JoinHostPort(o.Host.String(), strconv.Itoa(cmp.Or(o.MonitorPort, defaultMonitorPort))),
		dial:     o.Dial,
	}
}

// requestPath returns a configured path as it is written in a request.
func requestPath(path string) string {
	path = "/" + strings.TrimPrefix(path, "/")
	if parsed, err := url.ParseRequestURI(path); err == nil {
		return strings.ReplaceAll(parsed.RequestURI(), " ", "%20")
	}
	return (&url.URL{Path: path}).EscapedPath()
}

// ErrLogin means that oned refuses the user, or does not permit the call.
var ErrLogin = errors.New("login refused")

// ErrNotPermitted is the ErrLogin of a user who lacks a permission.
var ErrNotPermitted = fmt.Errorf("%w: OpenNebula does not permit it", ErrLogin)

// ErrTooLarge means that a response is larger than keepone reads.
var ErrTooLarge = fmt.Errorf("the response has more than %d MiB", maxAnswer>>20)

// call calls a method with the session as its first argument.
func (c *Client) call(ctx context.Context, method string, arguments ...xmlrpc.Argument) (xmlrpc.Answer, error) {
	var answer xmlrpc.Answer
	err := c.login.Call(ctx, c.session, func(session string) error {
		body, err := c.post(ctx, xmlrpc.Encode(method, append([]xmlrpc.Argument{xmlrpc.String(session)}, arguments...)...))
		if err == nil {
			answer, err = xmlrpc.Parse(body)
		}
		return err
	})
	var refusal *xmlrpc.Refusal
	switch {
	case err == nil:
		return answer, nil
	case !errors.As(err, &refusal):
	case refusal.Code == xmlrpc.CodeAuthentication:
		err = fmt.Errorf("%w: OpenNebula does not accept %s", ErrLogin, xmlrpc.RefusedSessions(c.user))
	case refusal.Code == xmlrpc.CodeAuthorization:
		err = fmt.Errorf("%w to %s: %w", ErrNotPermitted, c.userName(), refusal)
	}
	return xmlrpc.Answer{}, fmt.Errorf("%s: %w", method, err)
}

// userName returns the user for messages.
func (c *Client) userName() string { return cmp.Or(c.user, "the user in "+xmlrpc.AuthFile) }

func (c *Client) post(ctx context.Context, call []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	body, err := c.endpoint.Post(ctx, call)
	if errors.Is(err, xmlrpc.ErrTooLarge) {
		return nil, ErrTooLarge
	}
	return body, explainTimeout(err)
}

// explainTimeout adds to a timeout that oned may still execute the call.
func explainTimeout(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("oned is too slow, or hangs: %w", err)
	}
	return err
}

// Version returns oned's version, such as "7.0.1".
func (c *Client) Version(ctx context.Context) (string, error) {
	answer, err := c.call(ctx, "one.system.version")
	return answer.Text(), err
}

// checkGroup returns ErrNotPermitted if the user is not in the group oneadmin. oned shows an empty list
// of hosts and hooks to such a user, and does not refuse the call.
func (c *Client) checkGroup(ctx context.Context) error {
	const self, oneadmin = -1, 0
	answer, err := c.call(ctx, "one.user.info", xmlrpc.Int(self))
	if err != nil {
		return err
	}
	var user struct {
		XMLName xml.Name `xml:"USER"`
		Groups  []int    `xml:"GROUPS>ID"`
	}
	if err := xmlrpc.Unmarshal(answer.Text(), &user); err != nil { // the text has a hash of the password
		return fmt.Errorf("read OpenNebula's user %s: %s", c.userName(), xmlrpc.SyntaxError(err))
	}
	if !slices.Contains(user.Groups, oneadmin) {
		return fmt.Errorf("%w to %s: it hides its hosts and hooks", ErrNotPermitted, c.userName())
	}
	return nil
}
