package operator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
	dto "github.com/prometheus/client_model/go"
)

// metrics enables the metrics of one node. Only that node listens, its page is well-formed, and its
// values agree with status, also after a failover.
func metrics(ctx context.Context, c *harness.Cluster) error {
	if err := c.AwaitSettled(ctx); err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	n := c.AnyUp(holder)
	if err := noMetrics(c.Nodes()...); err != nil {
		return err
	}
	at := net.JoinHostPort(n.Address(0), harness.MetricsPort)
	if err := harness.Write(n, harness.NodeFile, c.NodeFileText(n)+fmt.Sprintf("[metrics]\nlisten = %q\n", at)); err != nil {
		return err
	}
	if err := errors.Join(n.Stop(ctx, lab.Daemon), harness.Boot(ctx, n)); err != nil {
		return err
	}
	if err := awaitMetrics(ctx, c, n, at, 0); err != nil {
		return err
	}
	if err := c.ExpectTakeover(ctx, "bmc-off", harness.PowerCut); err != nil {
		return err
	}
	if err := awaitMetrics(ctx, c, n, at, 1); err != nil {
		return err
	}
	page, err := harness.Scrape(ctx, "http://"+at+"/metrics")
	if err != nil {
		return err
	}
	old := series{"keepone_service_state", 0, map[string]string{"service": harness.Service, "state": "running", "holder": holder.Name}}
	if value, ok := old.in(page); !ok || value != 0 {
		return fmt.Errorf("after the failover %v is %v (there: %v), expected 0", old.labels, value, ok)
	}
	return noMetrics(c.AnyUp(n))
}

// noMetrics returns an error if a program listens on the metrics port.
func noMetrics(nodes ...*lab.Node) error {
	for _, n := range nodes {
		for link := range 2 {
			conn, err := net.DialTimeout("tcp", net.JoinHostPort(n.Address(link), harness.MetricsPort), time.Second)
			if err == nil {
				return errors.Join(fmt.Errorf("%s serves metrics without being told to", n.Name), conn.Close())
			}
		}
	}
	return nil
}

// awaitMetrics waits until the page agrees with status. Both change for a moment after an event.
func awaitMetrics(ctx context.Context, c *harness.Cluster, n *lab.Node, at string, failovers float64) error {
	return harness.Await(ctx, harness.FormLimit, "metrics that agree with status", func() error {
		s, err := c.Status(ctx, n)
		if err != nil {
			return err
		}
		if len(s.Services) != 1 {
			return errors.New("the daemon has just started")
		}
		page, err := harness.Scrape(ctx, "http://"+at+"/metrics")
		if err != nil {
			return err
		}
		return agree(page, s, failovers)
	})
}

// agree compares a page with status and with the failovers in the history.
func agree(page map[string]*dto.MetricFamily, s harness.Status, failovers float64) error {
	svc := s.Services[0]
	want := []series{
		{"keepone_quorum", 1, nil},
		{"keepone_maintenance", 0, nil},
		{"keepone_fence_open", 0, nil},
		{"keepone_service_state", 1, map[string]string{"service": harness.Service, "state": svc.State, "holder": svc.Holder}},
		{"keepone_service_epoch", float64(svc.Epoch), map[string]string{"service": harness.Service}},
		{"keepone_failovers_total", failovers, map[string]string{"service": harness.Service}},
	}
	for _, n := range s.Nodes {
		leads := 0.0
		if n.Name == s.Leader {
			leads = 1
		}
		want = append(want,
			series{"keepone_leader", leads, map[string]string{"node": n.Name}},
			series{"keepone_node_state", 1, map[string]string{"node": n.Name, "state": n.State}})
		if n.State == "online" {
			want = append(want, series{"keepone_bmc_ready", 1, map[string]string{"node": n.Name}},
				series{"keepone_storage_ready", 1, map[string]string{"node": n.Name, "service": harness.Service}})
		}
	}
	var errs []error
	online := 0
	for _, n := range s.Nodes {
		if n.State == "online" {
			online++
		}
	}
	if got := len(page["keepone_certificate_end_timestamp_seconds"].GetMetric()); got < online {
		errs = append(errs, fmt.Errorf("%d certificates, %d nodes are online", got, online))
	}
	for _, w := range want {
		if got, ok := w.in(page); !ok || got != w.value {
			errs = append(errs, fmt.Errorf("%s%v is %v (there: %v), expected %v", w.name, w.labels, got, ok, w.value))
		}
	}
	return errors.Join(errs...)
}

// series identifies one line of a page.
type series struct {
	name   string
	value  float64
	labels map[string]string
}

// in finds the line. ok is false if it is missing or duplicated.
func (s series) in(page map[string]*dto.MetricFamily) (value float64, ok bool) {
	found := 0
	for _, m := range page[s.name].GetMetric() {
		labels := map[string]string{}
		for _, pair := range m.GetLabel() {
			labels[pair.GetName()] = pair.GetValue()
		}
		fits := len(labels) == len(s.labels)
		for name, v := range s.labels {
			fits = fits && labels[name] == v
		}
		if fits {
			found++
			value = m.GetGauge().GetValue() + m.GetCounter().GetValue() // a metric is one or the other
		}
	}
	return value, found == 1
}
