package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

// joinTimeout applies to a join on both sides. A join includes a commit, and for an invited node a test of its BMC.
const joinTimeout = 45 * time.Second

// Limits for connections without a certificate.
const (
	maxJoin     = 64 << 10
	joinRequest = 5 * time.Second
)

const (
	joinRefused  = "join refused"
	newcomerLeft = "joining node disconnected before the response"
)

// Greet returns the hash of the new node's token in the State, and the new node's links in the
// cluster document. It refuses a node that could not join.
type Greet func(ctx context.Context, req pki.JoinRequest) (hash string, links []netip.Addr, err error)

// Introduce returns what an invited node must know to describe itself. hash is that of the secret
// that it sent.
type Introduce func(ctx context.Context, req pki.JoinRequest, hash string) (*pki.Introduction, error)

// greeting is the first message of a new node. It reveals the secret only to members.
type greeting struct {
	pki.JoinRequest      // without the secret
	Greets          bool // always true. Version 0.5.0 takes a message without it for the whole request
	Asks            bool `json:",omitempty"` // for an Introduction, and does not join yet
}

// greeted is the response to a greeting.
type greeted struct {
	Proof []byte // see pki.ProveCluster
	Links []netip.Addr
	Error *Error
}

// ServeJoin serves joins on mux. greet proves that this is the token's cluster, introduce responds to an
// invited node that asks first, redeem commits the use of the token, and pki issues the certificate.
func ServeJoin(mux *Mux, id *pki.Identity, greet Greet, introduce Introduce, redeem pki.Redeem) {
	mux.Handle(pki.ProtoJoin, func(_ core.NodeName, conn net.Conn) {
		ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
		defer cancel()
		refused := func(name core.NodeName, err error) *Error {
			var about []any
			if !errors.Is(err, pki.ErrBadName) { // otherwise its length is not limited
				about = []any{"node", string(name)}
			}
			mux.refused(joinRefused, conn, err, about...)
			return asError(err)
		}
		req, asks, err := receiveJoin(ctx, conn, greet, refused)
		if err != nil {
			mux.refused(joinRefused, conn, err)
			return
		}
		if req == nil {
			return
		}
		conn.SetDeadline(time.Now().Add(joinTimeout))
		if asks {
			var reply introduced
			if reply.Introduction, err = introduce(ctx, *req, pki.HashSecret(req.TokenID, req.Secret)); err != nil {
				reply.Error = refused("", err)
			}
			if err := writeFrame(conn, reply); err != nil {
				mux.refused(newcomerLeft, conn, err)
			}
			return
		}
		var reply struct {
			Answer *pki.JoinAnswer
			Error  *Error
		}
		answer, err := id.Admit(ctx, *req, redeem)
		if err != nil {
			reply.Error = refused(req.Name, err)
		} else {
			mux.log.Info("node joined", "node", string(req.Name), "from", conn.RemoteAddr().String())
			reply.Answer = &answer
		}
		if err := writeFrame(conn, reply); err != nil {
			mux.refused(newcomerLeft, conn, err)
		}
	})
}

// receiveJoin reads the request, after the greeting. It returns nil if the greeting
// was refused. asks is set if the node wants an Introduction and does not join yet.
func receiveJoin(ctx context.Context, conn net.Conn, greet Greet, refused func(core.NodeName, error) *Error,
) (req *pki.JoinRequest, asks bool, err error) {
	conn.SetDeadline(time.Now().Add(joinRequest))
	var first greeting
	if err := readFrame(io.LimitReader(conn, maxJoin), &first); err != nil {
		return nil, false, err
	}
	if !first.Greets {
		return nil, false, errors.New("the node sent no greeting: install the cluster's version of keepone there")
	}
	if !first.Asks {
		if err := pki.CheckName(first.Name); err != nil {
			return nil, false, writeFrame(conn, greeted{Error: refused(first.Name, err)})
		}
	}
	hash, links, err := greet(ctx, first.JoinRequest)
	conn.SetDeadline(time.Now().Add(joinRequest)) // greet may have waited for the cluster
	answer := greeted{Links: links}
	if secure, ok := conn.(*tls.Conn); err == nil && ok {
		answer.Proof, err = pki.ProveCluster(secure.ConnectionState(), hash)
	}
	if err != nil {
		return nil, false, writeFrame(conn, greeted{Error: refused(first.Name, err)})
	}
	if err := writeFrame(conn, answer); err != nil {
		return nil, false, err
	}
	conn.SetDeadline(time.Now().Add(joinRequest))
	req = &pki.JoinRequest{}
	if err := readFrame(io.LimitReader(conn, maxJoin), req); err != nil {
		return nil, false, err
	}
	return req, first.Asks, nil
}

// greetCluster checks the proof that the other end is a member, and gives the new node its links.
// That does not use up the token.
func greetCluster(conn *tls.Conn, addr netip.AddrPort, n *pki.Newcomer, asks bool) error {
	hello := greeting{JoinRequest: n.Request, Greets: true, Asks: asks}
	hello.Secret, hello.Node = "", nil // only for members
	var answer greeted
	if err := errors.Join(writeFrame(conn, hello), readFrame(conn, &answer)); err != nil {
		return fmt.Errorf("query %s: %w", addr, err)
	}
	if answer.Error != nil {
		return answer.Error
	}
	if err := n.CheckCluster(conn.ConnectionState(), answer.Proof); err != nil {
		return fmt.Errorf("%s is not a member of the cluster: %w", addr, err)
	}
	if n.Links == nil {
		return nil
	}
	return n.Links(answer.Links)
}

// dialCluster connects to the first of addrs that responds, and lets it prove that it is a member. The
// connection is closed when ctx is done.
func dialCluster(ctx context.Context, n *pki.Newcomer, asks bool, addrs []netip.AddrPort, dial DialFunc) (net.Conn, netip.AddrPort, error) {
	if len(addrs) == 0 {
		return nil, netip.AddrPort{}, errors.New("no address of a member given")
	}
	if dial == nil {
		dial = dialTCP
	}
	conn, addr, err := race(ctx, addrs, func(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
		raw, err := dial(ctx, addr)
		if err != nil {
			return nil, fmt.Errorf("dial %s: %w", addr, err)
		}
		c := tls.Client(raw, n.ClientConfig())
		if err := c.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, fmt.Errorf("handshake with %s: %w", addr, err)
		}
		return c, nil
	})
	if err != nil {
		return nil, addr, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	if secure, ok := conn.(*tls.Conn); ok {
		if err := greetCluster(secure, addr, n, asks); err != nil {
			conn.Close()
			return nil, addr, err
		}
	}
	return conn, addr, nil
}

// introduced is the response to a node that asks for an Introduction.
type introduced struct {
	Introduction *pki.Introduction
	Error        *Error
}

// AskCluster returns what a new node must know to describe itself and to check its machine. It does not
// use up the token. For name see pki.NewInquirer.
func AskCluster(ctx context.Context, token pki.Token, name core.NodeName, addrs []netip.AddrPort, dial DialFunc) (pki.Introduction, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	n := pki.NewInquirer(token, name)
	conn, addr, err := dialCluster(ctx, n, true, addrs, dial)
	if err != nil {
		return pki.Introduction{}, fmt.Errorf("query cluster: %w", err)
	}
	defer conn.Close()
	var reply introduced
	asked := time.Now()
	switch err := errors.Join(writeFrame(conn, n.Request), readFrame(conn, &reply)); {
	case err != nil:
		return pki.Introduction{}, fmt.Errorf("query cluster: no response from %s: %w", addr, err)
	case reply.Error != nil:
		return pki.Introduction{}, fmt.Errorf("query cluster: %w", reply.Error)
	case reply.Introduction == nil:
		return pki.Introduction{}, fmt.Errorf("query cluster: %s sent an empty response", addr)
	}
	reply.Introduction.Clock = core.CompareClocks(asked, time.Now(), reply.Introduction.Wall)
	return *reply.Introduction, nil
}

// Join asks a member, the first of addrs that responds, to admit the new node. After the response the
// node is a member, and Newcomer.Finish saves its identity. After CodeUnknown the token may be used
// up.
func Join(ctx context.Context, n *pki.Newcomer, addrs []netip.AddrPort, dial DialFunc) (pki.JoinAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	conn, addr, err := dialCluster(ctx, n, false, addrs, dial)
	if err != nil {
		return pki.JoinAnswer{}, fmt.Errorf("join cluster: %w", err)
	}
	defer conn.Close()
	next := "create a new token and try again"
	if n.Request.WantsCeph {
		next = "run the same command again"
	}
	var reply struct {
		Answer *pki.JoinAnswer
		Error  *Error
	}
	if err := errors.Join(writeFrame(conn, n.Request), readFrame(conn, &reply)); err != nil {
		return pki.JoinAnswer{}, fmt.Errorf("join cluster: %w", &Error{
			Code: CodeUnknown, Message: fmt.Sprintf("no response from %s (%v): %s", addr, err, next),
		})
	}
	if reply.Error != nil {
		return pki.JoinAnswer{}, fmt.Errorf("join cluster: %w", reply.Error)
	}
	if reply.Answer == nil {
		return pki.JoinAnswer{}, fmt.Errorf("join cluster: %s sent an empty response", addr)
	}
	return *reply.Answer, nil
}
