package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephnotify"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// The timeouts of requests to Ceph. On a slow cluster those of the first group grow, see clock.Pace.
const (
	inspectTimeout, maxInspectTimeout = 6 * time.Second, 12 * time.Second
	checkTimeout, maxCheckTimeout     = 10 * time.Second, 18 * time.Second // with the inspection, half of staleAfter
	cutOffTimeout, maxCutOffTimeout   = 12 * time.Second, 48 * time.Second

	costTimeout = time.Second // a power-off waits for the answer
	osdsTimeout = 10 * time.Second
)

// Connection is a connection to Ceph. *helper.Control implements it with a helper process, which may hang.
type Connection interface {
	Do(ctx context.Context, r helper.Request) (helper.Response, error)
	Close()
}

// Ceph holds this node's connections to Ceph, one for each purpose, so that a hanging check delays no fence.
type Ceph struct {
	connect   func() Connection
	inspector Connection
	fresh     chan Connection // holds the connection for checks that must connect again; empty while one runs

	inspections, checks, cutOffs *clock.Pace

	mu      sync.Mutex
	cutters map[string]Connection // by image, so that an image that hangs does not delay the fence for another
}

// NewCeph returns a Ceph that connects at its first request.
func NewCeph(connect func() Connection) *Ceph {
	c := &Ceph{
		connect: connect, inspector: connect(), fresh: make(chan Connection, 1), cutters: map[string]Connection{},
		inspections: clock.NewPace(inspectTimeout, maxInspectTimeout), checks: clock.NewPace(checkTimeout, maxCheckTimeout), cutOffs: clock.NewPace(cutOffTimeout, maxCutOffTimeout),
	}
	c.fresh <- connect()
	return c
}

// Close closes the connections. A check that still runs closes its own.
func (c *Ceph) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cutter := range c.cutters {
		cutter.Close()
	}
	c.inspector.Close()
	select {
	case idle := <-c.fresh:
		idle.Close()
		c.fresh <- idle
	default:
	}
}

// Timeout returns how long one request of a start may take, by the speed of the last inspections.
func (c *Ceph) Timeout() time.Duration {
	return storage.CephTimeout * (c.inspections.Limit() / time.Second) / (inspectTimeout / time.Second)
}

// CutOff blocks the storage clients of a lost holder, see storage.CutOff.
func (c *Ceph) CutOff(ctx context.Context, order storage.CutOff) (storage.CutOffDid, error) {
	cutter := c.cutter(order.Volume)
	var answer helper.Response
	err := c.cutOffs.Run(ctx, func(ctx context.Context, limit time.Duration) (err error) {
		answer, err = cutter.Do(ctx, helper.Request{Limit: limit, CutOff: &order})
		if reconnects(cutter, err) { // retry at once, because a failover is waiting
			answer, err = cutter.Do(ctx, helper.Request{Limit: limit, CutOff: &order})
			reconnects(cutter, err)
		}
		return err
	})
	if err != nil {
		return storage.CutOffDid{}, err
	}
	if answer.CutOff == nil {
		return storage.CutOffDid{}, fmt.Errorf("cut off clients of %s: %w", order.Volume.Image, errEmpty)
	}
	return *answer.CutOff, nil
}

var errEmpty = errors.New("the storage helper sent an empty response")

// cutter returns the connection that cuts off clients of one image.
func (c *Ceph) cutter(volume core.VolumeSpec) Connection {
	image := volume.Name()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cutters[image] == nil {
		c.cutters[image] = c.connect()
	}
	return c.cutters[image]
}

// warm opens the connection that a fence will use, so that the first fence does not wait for it.
func (c *Ceph) warm(ctx context.Context, volume core.VolumeSpec) {
	_ = c.inspections.Run(ctx, func(ctx context.Context, limit time.Duration) error {
		_, err := c.cutter(volume).Do(ctx, helper.Request{Limit: limit, Inspect: &helper.Inspect{Volume: volume}})
		return err
	})
}

// PowerOffCost returns what Ceph would lose of some data if the node were powered off with its monitors and OSDs. The result
// is empty if Ceph would lose nothing. After an error the cost is unknown.
func (c *Ceph) PowerOffCost(ctx context.Context, node *core.NodeSpec, data *storage.Data) (string, error) {
	if node == nil {
		return "", nil
	}
	ctx, cancel := clock.WithTimeout(ctx, costTimeout)
	defer cancel()
	costs := costsOf(*node)
	costs.Only = data
	answer, err := c.inspector.Do(ctx, helper.Request{Limit: costTimeout, Costs: costs})
	if err != nil {
		reconnects(c.inspector, err)
		return "", err
	}
	if answer.Cost == nil {
		return "", errEmpty
	}
	return answer.Cost.Reason, nil
}

// costsOf returns the request for the cost of a machine. It uses names for a standalone host, because the cluster
// document has no addresses for it.
func costsOf(machine core.NodeSpec) *storage.Costs {
	if len(machine.Links) > 0 {
		return &storage.Costs{At: machine.Links}
	}
	names := []string{string(machine.Name)}
	if machine.HostName != "" {
		names = append(names, machine.HostName)
	}
	return &storage.Costs{Names: names}
}

// LostOSDs opens a separate connection to query the OSDs of a lost node, because the other connections may be
// waiting for these OSDs. The caller closes it.
func (c *Ceph) LostOSDs() cephnotify.OSDs { return lostOSDs{c.connect()} }

type lostOSDs struct{ Connection }

// Up implements cephnotify.OSDs.
func (l lostOSDs) Up(ctx context.Context, at []netip.Addr) ([]string, error) {
	up, err := l.request(ctx, storage.OSDs{At: at})
	return up.OSDs, err
}

// Endpoints implements cephnotify.OSDs.
func (l lostOSDs) Endpoints(ctx context.Context, at []netip.Addr) ([]netip.AddrPort, error) {
	up, err := l.request(ctx, storage.OSDs{At: at})
	return up.Endpoints, err
}

// MarkDead implements cephnotify.OSDs.
func (l lostOSDs) MarkDead(ctx context.Context, at []netip.Addr, clients []string) ([]string, error) {
	up, err := l.request(ctx, storage.OSDs{At: at, MarkDown: true, Clients: clients})
	return up.OSDs, err
}

// MarkSilentDown implements cephnotify.OSDs.
func (l lostOSDs) MarkSilentDown(ctx context.Context, at []netip.Addr, silent []netip.AddrPort) ([]string, error) {
	up, err := l.request(ctx, storage.OSDs{At: at, MarkSilentDown: true, Silent: silent})
	return up.OSDs, err
}

func (l lostOSDs) request(ctx context.Context, osds storage.OSDs) (storage.Up, error) {
	ctx, cancel := clock.WithTimeout(ctx, osdsTimeout)
	defer cancel()
	answer, err := l.Do(ctx, helper.Request{Limit: osdsTimeout, OSDs: &osds})
	if err != nil {
		return storage.Up{}, err
	}
	if answer.Up == nil {
		return storage.Up{}, errEmpty
	}
	return *answer.Up, nil
}

// WatchedBy returns the services that a node holds and whose image is watched from one of its addresses. Ceph
// removes a watcher 30 s after its client has exited, so the client was alive within that time. Services for which
// Ceph does not respond are omitted.
func (c *Ceph) WatchedBy(ctx context.Context, state core.State, name core.NodeName) []core.ServiceName {
	ctx, cancel := clock.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	var found []core.ServiceName
	node := state.Spec.Node(name)
	for _, svc := range state.Spec.Services {
		if g := state.Services[svc.Name].Grant; node == nil || g == nil || g.Node != name {
			continue
		}
		image, err := c.inspect(ctx, helper.Inspect{Volume: svc.Volume}) // a watcher is a sign of life also without the monitors
		if err != nil {
			continue
		}
		if slices.ContainsFunc(image.Watchers, func(watcher string) bool {
			at, ok := takeover.ParseAddress(watcher)
			return ok && slices.Contains(node.Links, at.IP)
		}) {
			found = append(found, svc.Name)
		}
	}
	return found
}

// inspect opens an image read-only.
func (c *Ceph) inspect(ctx context.Context, request helper.Inspect) (storage.Image, error) {
	var answer helper.Response
	err := c.inspections.Run(ctx, func(ctx context.Context, limit time.Duration) (err error) {
		answer, err = c.inspector.Do(ctx, helper.Request{Limit: limit, Inspect: &request})
		return err
	})
	if err != nil {
		reconnects(c.inspector, err)
		return storage.Image{}, err
	}
	if answer.Image == nil {
		return storage.Image{}, errEmpty
	}
	return *answer.Image, nil
}

// check tests the operations that a start needs in Ceph. Like a start it uses a new connection, because an
// existing connection keeps the caps that its key had when it was opened.
func (c *Ceph) check(ctx context.Context, volume core.VolumeSpec) (storage.Checked, error) {
	fresh, _, err := clock.Receive(ctx, c.fresh)
	if err != nil {
		return storage.Checked{}, fmt.Errorf("wait for another check of Ceph: %w", err)
	}
	defer func() {
		fresh.Close()
		c.fresh <- fresh
	}()
	var answer helper.Response
	err = c.checks.Run(ctx, func(ctx context.Context, limit time.Duration) (err error) {
		answer, err = fresh.Do(ctx, helper.Request{Limit: limit, Check: &helper.Check{Volume: volume}})
		return err
	})
	if err != nil {
		reconnects(c.inspector, err)
		return storage.Checked{}, err
	}
	if answer.Checked == nil {
		return storage.Checked{}, nil
	}
	return *answer.Checked, nil
}

// reconnects closes a connection if a new one may succeed, and reports whether it did. Ceph applies changed caps
// to new connections only. A connection whose monitor died may search for another one for 30 s, while a new
// connection tries all monitors at once.
func reconnects(c Connection, err error) bool {
	var failure *fault.Failure
	if errors.As(err, &failure) && (failure.Code == fault.CodeNoCap || failure.Code == fault.CodeCephAway) {
		c.Close()
		return true
	}
	return false
}
