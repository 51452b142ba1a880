package launch

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// readTimeout is the timeout for reading files from a disk that may hang.
const readTimeout = 5 * time.Second

// Keys issues a certificate from the cluster's CA.
type Keys interface {
	PageCertificate(addresses []netip.Addr, now time.Time) (pki.PageCertificate, error)
}

// certificate is a certificate and its key in PEM.
type certificate struct {
	chain, key []byte
	ends       time.Time // expiry of a configured certificate
}

func (c certificate) equals(other certificate) bool {
	return bytes.Equal(c.chain, other.chain) && bytes.Equal(c.key, other.key)
}

// certificates finds the certificate that the page needs now.
type certificates struct {
	node  core.NodeName
	web   config.Web
	links []netip.Addr
	keys  Keys

	files   certificate // the newest valid content of the configured files
	pending chan result // result of a read that hangs

	mu      sync.Mutex
	problem string // what is wrong with the configured files
}

type result struct {
	certificate
	err error
}

func (c *certificates) problemNow() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.problem
}

// read returns the configured certificate, or the last valid one if it can't be read. If there is none, it returns
// a certificate from the cluster's CA, because a browser warning is better than no page.
func (c *certificates) read(ctx context.Context) (certificate, error) {
	if c.web.Certificate == "" {
		return c.ofCA()
	}
	next, err := c.readFiles(ctx)
	problem := ""
	if err != nil {
		instead := "browsers get the last valid one"
		if c.files.chain == nil {
			instead = "browsers get one issued by the cluster's CA"
		}
		problem = fmt.Sprintf("can't use the configured certificate, so %s: %v. keeponed tries again each minute", instead, err)
	} else {
		c.files = next
		if time.Now().After(next.ends) {
			problem = fmt.Sprintf("the configured certificate expired on %s: renew %s", next.ends.Format(time.DateOnly), c.web.Certificate)
		}
	}
	c.mu.Lock()
	c.problem = problem
	c.mu.Unlock()
	if c.files.chain != nil {
		return c.files, nil
	}
	return c.ofCA()
}

// readFiles returns the certificate in the configured files, or an error after readTimeout if the disk hangs. A
// second read begins only after the first one has finished.
func (c *certificates) readFiles(ctx context.Context) (certificate, error) {
	if c.pending == nil {
		answer := make(chan result, 1)
		c.pending = answer
		go func() { // returns when the disk responds
			chain, err := os.ReadFile(c.web.Certificate)
			key, keyErr := os.ReadFile(c.web.Key)
			if err = errors.Join(err, keyErr); err != nil {
				answer <- result{err: err}
				return
			}
			pair, err := tls.X509KeyPair(chain, key)
			if err != nil {
				answer <- result{err: fmt.Errorf("%s with the key %s: %w", c.web.Certificate, c.web.Key, err)}
				return
			}
			answer <- result{certificate: certificate{chain, key, pair.Leaf.NotAfter}}
		}()
	}
	timer := time.NewTimer(readTimeout)
	defer timer.Stop()
	select {
	case r := <-c.pending:
		c.pending = nil
		return r.certificate, r.err
	case <-timer.C:
		return certificate{}, errors.New("the disk does not respond")
	case <-ctx.Done():
		return certificate{}, context.Cause(ctx)
	}
}

// ofCA returns a certificate from the cluster's CA for the addresses of the page.
func (c *certificates) ofCA() (certificate, error) {
	made, err := c.keys.PageCertificate(c.addresses(), time.Now())
	return certificate{chain: made.Chain, key: made.Key}, err
}

// addresses returns the addresses at which browsers reach the page.
func (c *certificates) addresses() []netip.Addr {
	if listen, err := netip.ParseAddrPort(c.web.Listen); err == nil && !listen.Addr().IsUnspecified() {
		return []netip.Addr{listen.Addr()}
	}
	all := slices.Clone(c.links)
	interfaces, _ := net.InterfaceAddrs() // without them, the page still works at the links
	for _, a := range interfaces {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && !prefix.Addr().IsLinkLocalUnicast() {
			all = append(all, prefix.Addr())
		}
	}
	return all
}
