package fence

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/ipmi"
)

// CallLimit bounds one call of a Reader. A slow BMC that works needs 2 s for each of some eight answers, with the login. One
// that is silent is given up long before, after ipmi.DefaultLimit.
const CallLimit = 20 * time.Second

// ErrNoBMC is a node that has none in the cluster document.
var ErrNoBMC = errors.New("node has no BMC in the cluster document")

// ErrSupplyOnly is a reading that does not tell whether the machine is on. The machine can still be fenced.
var ErrSupplyOnly = errors.New("the BMC does not respond, and the outlets are on")

// Handle is a BMC that is kept; *ipmi.BMC is one. It serialises its calls.
type Handle interface {
	BMC
	Starter
	Check(ctx context.Context) (ipmi.Report, error)
	Close() error
}

// Starter orders power on, which only follows a fence.
type Starter interface {
	On(ctx context.Context) error // only an order: a later reading of Power shows the result
}

// Reader keeps one handle of each node's BMC for all users, so that a BMC has at most one session
// with this node. It is safe for concurrent use.
type Reader struct {
	open  func(core.NodeName, core.BMCSpec) (Handle, error)
	facts Nodes

	mu      sync.Mutex
	handles map[core.NodeName]kept

	closing sync.WaitGroup
}

type kept struct {
	spec   core.BMCSpec
	host   bool // of a machine that does not run keepone, and so has no links
	handle Handle
	err    error // why there is no handle
	met    acquaintance
}

// Know sets the facts by which the BMC of a host without keepone is checked before its first use. It is
// called before the Reader is used.
func (r *Reader) Know(nodes Nodes) { r.facts = nodes }

// NewReader returns a Reader that knows no BMC yet. open makes a handle without talking to the BMC.
func NewReader(open func(core.NodeName, core.BMCSpec) (Handle, error)) *Reader {
	return &Reader{open: open, handles: map[core.NodeName]kept{}}
}

// Update takes over the nodes of a cluster document. Handles whose settings did not change are kept, the
// others closed.
func (r *Reader) Update(nodes []core.NodeSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := map[core.NodeName]kept{}
	for _, node := range nodes {
		if node.BMC == nil {
			continue
		}
		if old, ok := r.handles[node.Name]; ok && reflect.DeepEqual(old.spec, *node.BMC) && old.err == nil {
			next[node.Name] = old
			continue
		}
		handle, err := r.open(node.Name, *node.BMC)
		next[node.Name] = kept{spec: *node.BMC, host: len(node.Links) == 0, handle: handle, err: err}
	}
	for name, old := range r.handles {
		if old.err == nil && next[name].handle != old.handle {
			r.closing.Go(func() { _ = old.handle.Close() }) // its session ends either way
		}
	}
	r.handles = next
}

// Close closes every handle and waits until they are closed.
func (r *Reader) Close() {
	r.Update(nil)
	r.closing.Wait()
}

// BMC returns a node's BMC and the GUID that it must report, empty if any will do: the cluster document's, else the one
// that it had while the node lived.
func (r *Reader) BMC(node core.NodeName) (BMC, string, error) {
	k, err := r.kept(node)
	switch {
	case err != nil:
		return nil, "", err
	case k.met.odd != nil:
		return doubted{k.met.odd}, "", nil
	case k.host && !k.met.made:
		return unmet{r, node}, k.spec.GUID, nil
	case k.spec.GUID == "":
		return k.handle, k.met.GUID, nil
	}
	return k.handle, k.spec.GUID, nil
}

func (r *Reader) kept(node core.NodeName) (kept, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k, ok := r.handles[node]
	switch {
	case !ok:
		return kept{}, fmt.Errorf("find BMC of %s: %w", node, ErrNoBMC)
	case k.err != nil:
		return kept{}, fmt.Errorf("open BMC of %s: %w", node, k.err)
	}
	return k, nil
}

// ReadOff is ReadOff of the node's BMC.
func (r *Reader) ReadOff(ctx context.Context, node core.NodeName, gap time.Duration) (core.Proof, error) {
	bmc, guid, err := r.BMC(node)
	if err != nil {
		return core.Proof{}, err
	}
	return ReadOff(ctx, bmc, guid, gap)
}

// Power reads a node's power from the BMC that is certainly its own.
func (r *Reader) Power(ctx context.Context, node core.NodeName) (ipmi.State, error) {
	reading, err := r.read(ctx, node)
	return reading.State, err
}

// IsOff reports whether a machine's BMC reports off. Without an error, false means that the machine itself is on. If
// only its outlets respond and are on, the error is ErrSupplyOnly.
func (r *Reader) IsOff(ctx context.Context, node core.NodeName) (bool, error) {
	reading, err := r.read(ctx, node)
	if err == nil && reading.SupplyOnly {
		return false, ErrSupplyOnly
	}
	return reading.State == ipmi.Off, err
}

func (r *Reader) read(ctx context.Context, node core.NodeName) (ipmi.Reading, error) {
	bmc, guid, err := r.BMC(node)
	if err != nil {
		return ipmi.Reading{}, err
	}
	reading, err := readOnce(ctx, bmc, guid)
	if err == nil {
		r.noteReading(node, reading)
	}
	return reading, err
}

// PowerOn is PowerOn of the node's BMC.
func (r *Reader) PowerOn(ctx context.Context, node core.NodeName) error {
	k, err := r.kept(node)
	if err != nil {
		return err
	}
	err = PowerOn(ctx, noted{k.handle, r, node}, k.spec.GUID)
	if devices, ok := k.handle.(*chain); ok && len(devices.steps) > 1 && errors.Is(err, ErrIdentity) {
		// The level with the wrong identity is left out now. The others still get their order.
		return errors.Join(err, PowerOn(ctx, noted{k.handle, r, node}, ""))
	}
	return err
}

// Ready tests everything that a fence needs from the node's BMC, except for the order. The error
// says what is wrong and what to do.
func (r *Reader) Ready(ctx context.Context, node core.NodeName, nodes Nodes) error {
	k, err := r.kept(node)
	if err != nil {
		return err
	}
	report, err := k.handle.Check(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("check BMC of %s: %w", node, err)
	case k.spec.GUID != "" && report.GUID == "":
		return fmt.Errorf("check BMC of %s: %w", node, ipmi.ErrGUID)
	case k.spec.GUID != "" && !ipmi.SameGUID(report.GUID, k.spec.GUID):
		return fmt.Errorf("check BMC of %s: %w: its GUID is %s, not %s", node, ErrIdentity, report.GUID, k.spec.GUID)
	}
	met := meet(ctx, node, k, report, nodes)
	met.Degraded, met.Warning = report.Degraded, warningOf(k.handle)
	r.remember(node, k, met)
	if met.odd != nil {
		return fmt.Errorf("check BMC of %s: %w", node, met.odd)
	}
	return nil
}

// Watch calls Ready of every node but self that has a BMC again and again until ctx ends, one after the other, and
// reports each answer. A round begins every `every` on average, jittered so that the nodes of a cluster don't
// ask a BMC all at once. every is above zero.
func (r *Reader) Watch(ctx context.Context, self core.NodeName, every time.Duration, nodes Nodes, report func(core.NodeName, error)) {
	for {
		if err := clock.Pause(ctx, every/2+rand.N(every)); err != nil {
			return
		}
		for _, node := range r.nodes() {
			if node == self {
				continue // many a host does not reach its own BMC, and none has to
			}
			err := r.Ready(ctx, node, nodes)
			if ctx.Err() != nil {
				return
			}
			report(node, err)
		}
	}
}

func (r *Reader) nodes() []core.NodeName {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := make([]core.NodeName, 0, len(r.handles))
	for name := range r.handles {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
