package fencing

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"sync/atomic"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// changingCertificate is the TLS side of a service. It counts the requests since its certificate was replaced.
type changingCertificate struct {
	config   atomic.Pointer[tls.Config]
	requests atomic.Int32
}

func (s *changingCertificate) replace() error {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	s.config.Store(&tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}})
	return err
}

func (s *changingCertificate) fingerprint() string {
	return fmt.Sprintf("%x", sha256.Sum256(s.config.Load().Certificates[0].Certificate[0]))
}

// withNewCertificate replaces the certificate of the nodes' Redfish service. No login reaches it, not from a restarted daemon
// or from the agent for Pacemaker either, until an operator has accepted it.
func withNewCertificate(ctx context.Context, c *harness.Cluster) error {
	var service changingCertificate
	if err := service.replace(); err != nil {
		return err
	}
	first := service.fingerprint()
	config := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return service.config.Load(), nil }}
	options, stop, err := redfishBehind(ctx, c, config, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			service.requests.Add(1)
			next.ServeHTTP(w, r)
		})
	})
	if err != nil {
		return err
	}
	defer stop()
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	other := c.AnyUp(holder)
	says := func(args []string, words ...string) func() error {
		return func() error { return c.AwaitSaid(ctx, deviceBound, other, args, words...) }
	}
	const changed = "its certificate has changed"
	return harness.InTurn(
		func() error {
			return setDevices(ctx, c, func(n *lab.Node, _ string) string {
				return fmt.Sprintf("[node.fence]\nguid = %q\n%s", n.BMC().GUID, options(n))
			})
		},
		says([]string{"history", "-o", "json"}, "pinned: SHA-256 "+first), checks(ctx, c, harness.CanBeFenced),
		service.replace, checks(ctx, c, "3 of 3 nodes can't be fenced", changed),
		func() error {
			service.requests.Store(0)
			if err := other.Stop(ctx, lab.Daemon); err != nil {
				return err
			}
			out, _ := harness.Sh(ctx, other, `printf 'action=status\nplug=`+holder.Name+`\n' | `+c.BinDir+`/fence_keepone 2>&1; true`)
			return errors.Join(harness.Contains("fence_keepone", out, []string{changed}), harness.Boot(ctx, other))
		},
		checks(ctx, c, "3 of 3 nodes can't be fenced", changed), says(harness.Look, "compare and accept it: `keepone fence accept-certificate`"),
		func() error {
			if logins := service.requests.Load(); logins > 0 {
				return fmt.Errorf("%d logins went to the new certificate", logins)
			}
			if _, err := c.Keepone(ctx, other, "fence", "accept-certificate", first, "--yes"); err == nil {
				return errors.New("a fingerprint that the device does not show is accepted")
			}
			return c.Says(ctx, other, []string{"fence", "accept-certificate", "--yes"}, first, service.fingerprint(), "Done")
		},
		checks(ctx, c, harness.CanBeFenced), says([]string{"status"}, "Nothing is wrong."),
		poweredOffBy(ctx, c, func(*lab.Node) {}, "fence_redfish", "matches) read off twice"),
	)
}
