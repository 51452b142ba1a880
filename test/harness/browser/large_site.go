package browser

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

// LargeSite is the page of a cluster with 100 standalone hosts and 5,000 VMs. The VMs and hosts exist only in OpenNebula's lists
// and as heartbeats.
type LargeSite struct {
	Visit
	at, token string
}

// PageLoad contains the browser's timing of a page, in milliseconds since the start of the navigation.
type PageLoad struct {
	RequestStart, ResponseEnd, LoadEventEnd float64
	DecodedBodySize                         float64 // bytes
}

// OnSharedCores has longer timeouts, because 15 nodes share the cores of one machine, and each tries 100 new BMCs at once.
func OnSharedCores(c *harness.Cluster) {
	harness.ProbesByDefault(c)
	c.Document += "\n[timing]\nsuspect = \"8s\"\nlease = \"20s\"\ndown = \"20s\"\nraft_election = \"2s\"\n"
}

// WithLargeSite calls visit with a browser that shows the page.
func WithLargeSite(ctx context.Context, c *harness.Cluster, visit func(LargeSite) error) (err error) {
	s, err := harness.Once(c, func() (LargeSite, error) { return prepareLargeSite(ctx, c) })
	if err != nil {
		return err
	}
	stopGuards, err := c.StartHostGuards(ctx, harness.ManyHosts)
	if err != nil {
		return err
	}
	defer stopGuards()
	b, err := Open(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	s.Visit = Visit{c, b, "https://" + s.at}
	err = harness.InTurn(
		func() error {
			return harness.Await(ctx, harness.FormLimit, "the hosts", func() error { return c.ExpectHostsHeard(ctx, harness.ManyHosts) })
		},
		func() error { return s.LogIn(s.token) },
		s.Awaits(2*cloud.RestartLimit, Has("#vm-count", "5000 VMs")+" && "+ListIsCurrent),
		func() error { return visit(s) },
	)
	if err != nil {
		s.LogPage()
	}
	return err
}

func prepareLargeSite(ctx context.Context, c *harness.Cluster) (s LargeSite, err error) {
	if err := c.AwaitSettled(ctx); err != nil {
		return s, err
	}
	now, err := c.Status(ctx, c.AnyUp())
	if err != nil {
		return s, err
	}
	holder := c.Named(now.Services[0].Holder)
	if s.at, err = Serve(ctx, c, c.AnyUp(holder, c.Named(now.Leader))); err != nil { // this restarts its daemon
		return s, err
	}
	if s.token, err = Token(ctx, c, "ann", "operate"); err != nil {
		return s, err
	}
	hosts, err := cloud.EstateOf(ctx, c)
	if err != nil {
		return s, err
	}
	const file = "/etc/keepone/hosts.toml" // the setup would try to log in to these hosts, so they come after it
	if err := harness.Write(holder, file, c.Document+harness.HostSections(harness.ManyHosts)); err != nil {
		return s, err
	}
	if _, err := hosts.Oned(ctx, "lab.crowd", harness.ManyHosts, harness.ManyVMs); err != nil {
		return s, err
	}
	_, err = c.Keepone(ctx, holder, "config", "apply", "--yes", file)
	return s, err
}

// Load opens a page in place of an empty one.
func (s LargeSite) Load(url string, timing *PageLoad) func() error {
	const navigation = `performance.getEntriesByType("navigation")[0]`
	return func() error {
		return harness.InTurn(
			s.Orders(Order{Do: "open", In: url}),
			s.Sees(navigation+".loadEventEnd > 0"),
			func() error { return s.Evaluate(navigation+".toJSON()", timing) },
		)
	}
}

// BytesOfUpdates opens a stream, and returns the size of its first state and that of some updates after it. It logs the
// updates, because their size alone does not say what has changed.
func (s LargeSite) BytesOfUpdates(ctx context.Context, updates int) (first, rest int, err error) {
	ctx, cancel := context.WithTimeout(ctx, PageLimit+time.Duration(2*updates)*time.Second)
	defer cancel()
	stream, err := RequestUpdates(ctx, s.at, s.token)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, stream.Close()) }()
	lines := bufio.NewReader(stream)
	for events := 0; ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return 0, 0, fmt.Errorf("read update %d: %w", events, err)
		}
		if strings.HasPrefix(line, "event:") {
			events++
		}
		switch {
		case events > 1+updates:
			return first, rest, nil
		case events > 1:
			rest += len(line)
			if data, isData := strings.CutPrefix(line, "data: "); isData {
				s.Logf("update %d has %d bytes: %s", events-1, len(line), strings.TrimSpace(data))
			}
		default:
			first += len(line)
		}
	}
}
