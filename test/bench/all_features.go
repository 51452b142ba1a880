package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// These repeat some cases with metrics, web page and notifications enabled on every node. Their limits
// are those of the cases without.
func init() {
	benches = append(benches, []benchCase{
		{name: "all-powercut-3", unit: "s", nodes: 3, mark: mark{Median: 1.5, Max: 5}, edit: enableAll, run: withAll(lose(harness.PowerCut)), note: noteAll},
		{name: "all-idle-cpu-daemon", unit: "% of a core", nodes: 3, mark: mark{Median: 1, Max: 1}, runs: 1, edit: allAtRest, run: withAll(idle(lab.Daemon, withWebPage(cpuShare))), note: noteAll},
		{name: "all-idle-rss-daemon", unit: "MB", nodes: 3, mark: mark{Median: 80, Max: 80}, runs: 1, edit: allAtRest, run: withAll(idle(lab.Daemon, withWebPage(residentMB))), note: noteAll},
	}...)
}

const (
	noteAll = "metrics, web page and notifications are enabled; a page is scraped every 15 s, and keepone-web is included"

	webPageProgram = "keepone-web"
	webPagePort    = "7443"
	targetAddress  = lab.LabAddress + ":8490"
)

// enableAll adds a target of notifications and a heartbeat to the document, and the other two to each
// node file.
func enableAll(c *harness.Cluster) {
	c.Document = fmt.Sprintf("heartbeat_url = %q\n", "http://"+targetAddress+"/heartbeat") + c.Document +
		fmt.Sprintf("\n[[notify]]\nname = \"phone\"\nseverity = \"info\"\nurl = %q\n", "generic+http://"+targetAddress+"/message")
	c.Settings = func(n *lab.Node) string {
		return fmt.Sprintf("[metrics]\nlisten = %q\n[web]\nlisten = %q\n", net.JoinHostPort(n.Address(0), harness.MetricsPort), net.JoinHostPort(n.Address(0), webPagePort))
	}
}

// allAtRest is enableAll with probes as often as by default.
func allAtRest(c *harness.Cluster) {
	harness.ProbesByDefault(c)
	enableAll(c)
}

// withAll measures while a target takes the notifications and each node is scraped as Prometheus does it.
// First it checks that everything is on.
func withAll(run func(context.Context, *harness.Cluster) (harness.Sample, error)) func(context.Context, *harness.Cluster) (harness.Sample, error) {
	return func(ctx context.Context, c *harness.Cluster) (s harness.Sample, err error) {
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", targetAddress)
		if err != nil {
			return s, fmt.Errorf("listen for notifications: %w", err)
		}
		target := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		ctx, stop := context.WithCancel(ctx)
		var all sync.WaitGroup
		all.Go(func() { _ = target.Serve(listener) })
		defer func() {
			stop()
			err = errors.Join(err, target.Close())
			all.Wait()
		}()
		if err := awaitAll(ctx, c); err != nil {
			return s, err
		}
		for _, n := range c.Nodes() {
			all.Go(func() {
				for harness.Pass(ctx, 15*time.Second) == nil {
					_, _ = harness.Scrape(ctx, metricsURL(n)) // a node without power does not answer
				}
			})
		}
		return run(ctx, c)
	}
}

func metricsURL(n *lab.Node) string {
	return "http://" + net.JoinHostPort(n.Address(0), harness.MetricsPort) + "/metrics"
}

// awaitAll waits until each node serves metrics and the web page, and sends a test message.
func awaitAll(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Nodes() {
		if err := harness.Await(ctx, harness.FormLimit, "metrics and web page of "+n.Name, func() error {
			if _, err := harness.Scrape(ctx, metricsURL(n)); err != nil {
				return err
			}
			conn, err := net.DialTimeout("tcp", net.JoinHostPort(n.Address(0), webPagePort), time.Second)
			if err != nil {
				return err
			}
			return conn.Close()
		}); err != nil {
			return err
		}
	}
	_, err := c.Keepone(ctx, c.AnyUp(), "notify", "test")
	return err
}

// withWebPage adds what the node's keepone-web uses to the figure of its keeponed.
func withWebPage(measure func(context.Context, *lab.Node, string) (float64, error)) func(context.Context, *lab.Node, string) (float64, error) {
	return func(ctx context.Context, n *lab.Node, daemon string) (float64, error) {
		page, err := n.Exec(ctx, "pidof", webPageProgram)
		if err != nil {
			return 0, fmt.Errorf("find %s: %w", webPageProgram, err)
		}
		programs := append(strings.Fields(page), daemon)
		values, errs := make([]float64, len(programs)), make([]error, len(programs))
		var all sync.WaitGroup
		for i, pid := range programs {
			all.Go(func() { values[i], errs[i] = measure(ctx, n, pid) })
		}
		all.Wait()
		sum := 0.0
		for _, v := range values {
			sum += v
		}
		return sum, errors.Join(errs...)
	}
}
