package cases

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("web/large-cloud", kind{nodes: lab.MaxNodes, edit: onSharedCores, takes: 3 * time.Minute}, largeCloudOnThePage)
	benches = append(benches, benchCase{
		name: "web-large", unit: "s", nodes: lab.MaxNodes, mark: mark{Median: 1, Max: 1}, edit: onSharedCores, run: measureLargePage,
		note: "Chromium loads the page of 15 nodes, 100 hosts and 5,000 VMs, beside all of them. The phases include the time for the login page, and the size of the page and of its updates",
	})
}

// onSharedCores has longer timeouts, because 15 nodes share the cores of one machine, and each tries 100 new BMCs at once.
func onSharedCores(c *cluster) {
	probesByDefault(c)
	c.document += "\n[timing]\nsuspect = \"8s\"\nlease = \"20s\"\ndown = \"20s\"\nraft_election = \"2s\"\n"
}

// largeSite is the page of a cluster with 100 standalone hosts and 5,000 VMs. The VMs and hosts exist only in OpenNebula's lists
// and as heartbeats.
type largeSite struct {
	webVisit
	at, token string
}

// withLargeSite calls visit with a browser that shows the page.
func withLargeSite(ctx context.Context, c *cluster, visit func(largeSite) error) (err error) {
	if c.largeSite == nil {
		if err := prepareLargeSite(ctx, c); err != nil {
			return err
		}
	}
	stopGuards, err := c.startHostGuards(ctx)
	if err != nil {
		return err
	}
	defer stopGuards()
	b, err := c.openBrowser(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	s := *c.largeSite
	s.webVisit = webVisit{c, b, "https://" + s.at}
	err = inTurn(
		func() error {
			return await(ctx, formLimit, "the hosts", func() error { return c.expectHostsHeard(ctx) })
		},
		func() error { return s.logIn(s.token) },
		s.awaits(2*restartLimit, has("#vm-count", "5000 VMs")+" && "+listIsCurrent),
		func() error { return visit(s) },
	)
	if err != nil {
		s.logPage()
	}
	return err
}

func prepareLargeSite(ctx context.Context, c *cluster) (err error) {
	var s largeSite
	if err := c.awaitSettled(ctx); err != nil {
		return err
	}
	now, err := c.status(ctx, c.anyUp())
	if err != nil {
		return err
	}
	holder := c.named(now.Services[0].Holder)
	if s.at, err = c.serveWeb(ctx, c.anyUp(holder, c.named(now.Leader))); err != nil { // this restarts its daemon
		return err
	}
	if s.token, err = c.webToken(ctx, "ann", "operate"); err != nil {
		return err
	}
	if c.estate, err = addEstate(ctx, c, false, "kvm"); err != nil {
		return err
	}
	const file = "/etc/keepone/hosts.toml" // the setup would try to log in to these hosts, so they come after it
	if err := write(holder, file, c.document+manyHostSections()); err != nil {
		return err
	}
	if _, err := c.estate.oned(ctx, "lab.crowd", manyHosts, manyGuests); err != nil {
		return err
	}
	c.largeSite = &s
	_, err = c.keepone(ctx, holder, "config", "apply", "--yes", file)
	return err
}

func largeCloudOnThePage(ctx context.Context, c *cluster) error {
	hasAllTiles := fmt.Sprintf(`document.querySelectorAll(".tile").length >= %d`, lab.MaxNodes+manyHosts)
	return withLargeSite(ctx, c, func(s largeSite) error {
		return inTurn(
			s.sees(`[...document.querySelectorAll(".tile")].filter((e) => e.checkVisibility()).length < 30`),
			s.isAccessible, s.pictures("large-cloud"),
			s.orders(browserOrder{Do: "click", In: "#more-hosts a"}), s.sees(has("#more-hosts", "Show fewer hosts")), s.sees(hasAllTiles),
			s.sees(`document.body.textContent.indexOf("kvm9 ") < document.body.textContent.indexOf("kvm10 ")`),
			s.orders(browserOrder{Do: "type", In: "#q", Text: "vm4999"}), s.sees(has("#vm-count", "1 of 5000 VMs")), s.sees(hasAllTiles),
			func() error {
				first, rest, err := s.bytesOfUpdates(ctx, 10)
				if err == nil && rest > first/10 {
					err = fmt.Errorf("the state has %d bytes, and ten updates have %d", first, rest)
				}
				return err
			},
			s.noFaults,
		)
	})
}

// pageLoad contains the browser's timing of a page, in milliseconds since the start of the navigation.
type pageLoad struct {
	RequestStart, ResponseEnd, LoadEventEnd float64
	DecodedBodySize                         float64 // bytes
}

// load opens a page in place of an empty one.
func (s largeSite) load(url string, timing *pageLoad) func() error {
	const navigation = `performance.getEntriesByType("navigation")[0]`
	return func() error {
		return inTurn(
			s.orders(browserOrder{Do: "open", In: url}),
			s.sees(navigation+".loadEventEnd > 0"),
			func() error { return s.evaluate(navigation+".toJSON()", timing) },
		)
	}
}

func measureLargePage(ctx context.Context, c *cluster) (sample, error) {
	const updates = 20
	var result sample
	err := withLargeSite(ctx, c, func(s largeSite) error {
		var login, cloud pageLoad
		var rest int
		leave := s.orders(browserOrder{Do: "open", In: "about:blank"})
		err := inTurn(
			s.orders(browserOrder{Do: "window", Size: desktop}),
			leave, func() error { return pause(ctx, 15*time.Second) }, // keepone-web then has nothing ready
			s.raisePriority, // a visitor has processors of their own
			s.load(s.url+"/login", &login),
			leave, func() error { return pause(ctx, 3*time.Second) },
			s.load(s.url, &cloud), s.sees(has("#vm-count", "5000 VMs")),
			func() (err error) { _, rest, err = s.bytesOfUpdates(ctx, updates); return err },
		)
		result = sample{Value: cloud.LoadEventEnd / 1000, Phases: map[string]float64{
			"node":         (cloud.ResponseEnd - cloud.RequestStart) / 1000,
			"browser":      (cloud.LoadEventEnd - cloud.ResponseEnd + cloud.RequestStart) / 1000,
			"login-page":   login.LoadEventEnd / 1000,
			"page-kb":      cloud.DecodedBodySize / 1000,
			"update-bytes": float64(rest) / updates,
		}}
		return err
	})
	return result, err
}

// bytesOfUpdates opens a stream, and returns the size of its first state and that of some updates after it. It logs the
// updates, because their size alone does not say what has changed.
func (s largeSite) bytesOfUpdates(ctx context.Context, updates int) (first, rest int, err error) {
	ctx, cancel := context.WithTimeout(ctx, pageLimit+time.Duration(2*updates)*time.Second)
	defer cancel()
	stream, err := requestUpdates(ctx, s.at, s.token)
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
