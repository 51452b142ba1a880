package fence

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// CallTimeout is the timeout of one call of a Reader. A slow but working BMC needs 2 s for each of about eight responses,
// including the login. A BMC that does not respond at all fails much earlier, after ipmi.DefaultLimit.
const CallTimeout = 20 * time.Second

// ErrNoBMC is returned for a node without a BMC in the cluster document.
var ErrNoBMC = errors.New("node has no BMC in the cluster document")

// ErrSupplyOnly is returned for a reading that does not show whether the machine is on. The machine can still be fenced.
var ErrSupplyOnly = errors.New("the BMC does not respond, and the outlets are on")

// Handle is a long-lived connection to a BMC, which serialises its calls. *ipmi.BMC implements it.
type Handle interface {
	BMC
	Starter
	Check(ctx context.Context) (ipmi.Report, error)
	Close() error
}

// Starter powers a machine on.
type Starter interface {
	On(ctx context.Context) error // only sends the command: a later call of Power shows the result
}

// Reader keeps one handle of each node's BMC for all users, so that a BMC has at most one session
// with this node. It is safe for concurrent use.
type Reader struct {
	open  func(core.NodeName, core.BMCSpec) (Handle, error)
	facts Nodes

	mu      sync.Mutex
	handles map[core.NodeName]bmcEntry
	members []core.NodeName // in the order in which they take turns, see checkTurn
	updated chan struct{}   // 1: Watch has to compare its machines with those of handles

	closing sync.WaitGroup
}

// bmcEntry is what a Reader stores about one machine's BMC.
type bmcEntry struct {
	spec   core.BMCSpec
	host   bool // the machine is a standalone host, which has no links
	handle Handle
	err    error // why there is no handle
	check  identityCheck
}

// Know sets the facts against which the BMC of a standalone host is checked before its first use. It must be
// called before the Reader is used.
func (r *Reader) Know(nodes Nodes) { r.facts = nodes }

// NewReader returns a Reader that knows no BMC yet. open makes a handle without talking to the BMC.
func NewReader(open func(core.NodeName, core.BMCSpec) (Handle, error)) *Reader {
	return &Reader{open: open, handles: map[core.NodeName]bmcEntry{}, updated: make(chan struct{}, 1)}
}

// Update replaces the Reader's machines with those of a cluster document. It keeps the handles whose settings did not
// change, and closes the others.
func (r *Reader) Update(nodes []core.NodeSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := map[core.NodeName]bmcEntry{}
	r.members = nil
	for _, node := range nodes {
		if len(node.Links) > 0 {
			r.members = append(r.members, node.Name)
		}
		if node.BMC == nil {
			continue
		}
		if old, ok := r.handles[node.Name]; ok && reflect.DeepEqual(old.spec, *node.BMC) && old.err == nil {
			next[node.Name] = old
			continue
		}
		handle, err := r.open(node.Name, *node.BMC)
		next[node.Name] = bmcEntry{spec: *node.BMC, host: len(node.Links) == 0, handle: withLockout(handle), err: err}
	}
	for name, old := range r.handles {
		if old.err == nil && next[name].handle != old.handle {
			r.closing.Go(func() { _ = old.handle.Close() }) // its session ends either way
		}
	}
	r.handles = next
	select {
	case r.updated <- struct{}{}:
	default:
	}
}

// Close closes every handle and waits until they are closed.
func (r *Reader) Close() {
	r.Update(nil)
	r.closing.Wait()
}

// BMC returns a node's BMC and the GUID that it must report. That is the GUID in the cluster document, or else the one
// that the BMC reported while the node was running. An empty GUID is not checked.
func (r *Reader) BMC(node core.NodeName) (BMC, string, error) {
	entry, err := r.entry(node)
	switch {
	case err != nil:
		return nil, "", err
	case entry.check.distrust != nil:
		return distrustedBMC{entry.check.distrust}, "", nil
	case entry.host && !entry.check.hasIdentity:
		return uncheckedBMC{r, node}, entry.spec.GUID, nil
	case entry.spec.GUID == "":
		return entry.handle, entry.check.GUID, nil
	}
	return entry.handle, entry.spec.GUID, nil
}

// entry returns what is stored about a node's BMC, or an error if the node has none or it could not be opened.
func (r *Reader) entry(node core.NodeName) (bmcEntry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	entry, ok := r.handles[node]
	switch {
	case !ok:
		return bmcEntry{}, fmt.Errorf("find BMC of %s: %w", node, ErrNoBMC)
	case entry.err != nil:
		return bmcEntry{}, fmt.Errorf("open BMC of %s: %w", node, entry.err)
	}
	return entry, nil
}

// ReadOff calls the function ReadOff with the node's BMC.
func (r *Reader) ReadOff(ctx context.Context, node core.NodeName, gap time.Duration) (core.Proof, error) {
	bmc, guid, err := r.BMC(node)
	if err != nil {
		return core.Proof{}, err
	}
	return ReadOff(ctx, bmc, guid, gap)
}

// Power returns a node's power state, after it has verified the BMC's identity.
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

// PowerOn calls the function PowerOn with the node's BMC.
func (r *Reader) PowerOn(ctx context.Context, node core.NodeName) error {
	entry, err := r.entry(node)
	if err != nil {
		return err
	}
	err = PowerOn(ctx, recordingBMC{entry.handle, r, node}, entry.spec.GUID)
	if devices, ok := entry.handle.(*chain); ok && len(devices.levels) > 1 && errors.Is(err, ErrIdentity) {
		// The level with the wrong identity is left out now. The others still get their order.
		return errors.Join(err, PowerOn(ctx, recordingBMC{entry.handle, r, node}, ""))
	}
	return err
}

// Ready returns an error if the node's BMC could not be used for a fence. It tests everything except the power-off
// itself. The error says what is wrong and what to do. It logs in even if the BMC has just refused that.
func (r *Reader) Ready(ctx context.Context, node core.NodeName, nodes Nodes) error {
	return r.check(withPurpose(ctx, forRequestedCheck), node, nodes)
}

// check is Ready with the purpose of its context.
func (r *Reader) check(ctx context.Context, node core.NodeName, nodes Nodes) error {
	entry, err := r.entry(node)
	if err != nil {
		return err
	}
	report, err := entry.handle.Check(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("check BMC of %s: %w", node, err)
	case entry.spec.GUID != "" && report.GUID == "":
		return fmt.Errorf("check BMC of %s: %w", node, ipmi.ErrGUID)
	case entry.spec.GUID != "" && !ipmi.SameGUID(report.GUID, entry.spec.GUID):
		return fmt.Errorf("check BMC of %s: %w: its GUID is %s, not %s", node, ErrIdentity, report.GUID, entry.spec.GUID)
	}
	check := checkIdentity(ctx, node, entry, report, nodes)
	check.Degraded, check.Warning = report.Degraded, warningOf(entry.handle)
	r.remember(node, entry, check)
	if check.distrust != nil {
		return fmt.Errorf("check BMC of %s: %w", node, check.distrust)
	}
	return nil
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
