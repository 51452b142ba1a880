package storagefence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

var (
	linkOfN1   = netip.MustParseAddr("192.0.2.1")
	linkOfN2   = netip.MustParseAddr("192.0.2.2")
	storageIP  = netip.MustParseAddr("198.51.100.1") // from which n1 reaches Ceph
	errBroken  = errors.New("broken")
	errRefused = &fault.Failure{Code: fault.CodeNoCap, Message: "refused"}
)

const (
	ownClient     = "198.51.100.1:0/7"
	clientOfN2    = "192.0.2.2:0/8"
	strangeClient = "203.0.113.9:0/9"
)

// world is the cluster, Ceph and the node n1, which runs VM 1 on the image one/a. The front-end runs on n2.
type world struct {
	t     *testing.T
	epoch time.Time

	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	leader  core.NodeName
	view    core.View
	did     []string
	// during has what happens inside a method, by its name. An error is the method's result.
	during map[string]func() error

	images  map[string]ceph.ImageClients
	blocked []netip.Addr

	addresses        libvirt.Addresses
	writers          libvirt.Writers
	survivors        libvirt.Writers // are added to what a Kill leaves
	probed, heardNow opennebula.FenceObstacle
}

func inWorld(t *testing.T, name string, test func(*world)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t, epoch: time.Now().Add(-time.Hour), changed: make(chan struct{}), leader: "n2", during: map[string]func() error{}}
			w.state = core.State{
				Level: core.Level, NextID: 1,
				Nodes: map[core.NodeName]core.Node{"n1": {Name: "n1", BootID: "first"}, "n2": {Name: "n2", BootID: "other"}},
				Spec: core.Spec{
					Nodes:    []core.NodeSpec{{Name: "n1", Links: []netip.Addr{linkOfN1}}, {Name: "n2", Links: []netip.Addr{linkOfN2}}},
					Services: []core.ServiceSpec{{Name: "one"}},
				},
				Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
			}
			w.commit(opennebula.Setups.Put(&w.state, "one", opennebula.Setup{Pools: []string{"one"}, StorageFence: true}))
			w.setAddresses("n1", opennebula.HostAddresses{Boot: "first", Addresses: []netip.Addr{storageIP}})
			w.images = map[string]ceph.ImageClients{"one/a": {Watchers: []string{ownClient}, Owners: []string{ownClient}}}
			w.addresses = libvirt.Addresses{Local: []netip.Addr{linkOfN1, storageIP}, Sources: []netip.Addr{storageIP}}
			w.writers.Copies = []libvirt.Copy{{VM: 1, Images: []string{"one/a"}}}
			test(w)
		})
	})
}

func (w *world) commit(command core.SetRow, err error) {
	w.t.Helper()
	if err == nil {
		_, err = w.apply(command)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) current() *core.State {
	state, _ := w.Watch()
	return &state
}

func (w *world) setAddresses(machine string, row opennebula.HostAddresses) {
	w.commit(opennebula.CephAddresses.Put(w.current(), machine, row))
}

// setFence stores a fence of n1 that covers some VMs.
func (w *world) setFence(step opennebula.FenceStep, vms ...int) {
	fence := opennebula.StorageFence{Service: "one", Step: step, Addresses: []netip.Addr{storageIP}, VMs: vms}
	if len(vms) > 0 {
		fence.Proven = w.Now()
	}
	w.commit(opennebula.StorageFences.Put(w.current(), "n1", fence))
}

// cutOff gives n1 a complete fence that covers VM 1.
func (w *world) cutOff() {
	w.setFence(opennebula.FenceBlocked, 1)
	w.blocked = []netip.Addr{storageIP}
}

func (w *world) fence() opennebula.StorageFence { return opennebula.StorageFenceOf(w.current(), "n1") }

func (w *world) fencer() Fencer {
	return Fencer{Service: "one", Cluster: w, Ceph: w, Witness: w, Log: slog.New(slog.DiscardHandler)}
}

func (w *world) keeper(node core.NodeName) *Keeper {
	return &Keeper{
		Node: node, Cluster: w, Ceph: w, Local: w, Log: slog.New(slog.DiscardHandler),
		Leader:   func() core.NodeName { return w.leader },
		View:     func(core.State) core.View { return w.view },
		Remote:   func(context.Context, core.ServiceName, core.NodeName) Host { return w },
		Announce: func(context.Context, core.ServiceName, []int) error { return nil },
	}
}

// runKeeper runs the loop of a node for some time.
func (w *world) runKeeper(node core.NodeName, d time.Duration) {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	w.keeper(node).Run(ctx)
}

func (w *world) breaks(method string, err error) { w.during[method] = func() error { return err } }

// wantDid checks the changes in Ceph and on the host since the last check, and the step of the fence.
func (w *world) wantDid(want string, step opennebula.FenceStep) {
	w.t.Helper()
	if got := strings.Join(w.did, "; "); got != want || w.fence().Step != step {
		w.t.Errorf("did %q, and is in the step %q\nwant %q, and %q", got, w.fence().Step, want, step)
	}
	w.did = nil
}

// call runs the hook of a method, and then its body with the mutex held.
func (w *world) call(method string, body func()) error {
	if hook := w.during[method]; hook != nil {
		if err := hook(); err != nil {
			return err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	body()
	return nil
}

// note records a change together with the step that was committed before it.
func (w *world) note(format string, args ...any) {
	w.did = append(w.did, fmt.Sprintf("%s: ", opennebula.StorageFenceOf(&w.state, "n1").Step)+fmt.Sprintf(format, args...))
}

func (w *world) Now() core.Time { return core.Time(time.Since(w.epoch)) }

func (w *world) Watch() (core.State, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state, w.changed
}

func (w *world) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	if err := w.call("Propose", func() {}); err != nil {
		return core.Refused, err
	}
	return w.apply(c)
}

func (w *world) apply(c core.Command) (core.Outcome, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next, err := core.Apply(w.state, core.Entry{At: w.Now(), Wall: time.Now(), By: "n2", Command: c})
	if err != nil {
		return core.Refused, err
	}
	w.state = next
	close(w.changed)
	w.changed = make(chan struct{})
	return core.Done, nil
}

func (w *world) Probe(context.Context, core.NodeName) opennebula.FenceObstacle { return w.probed }

func (w *world) JudgeVMs(_ context.Context, machine core.NodeName, workingDisk string, _ error) opennebula.FenceObstacle {
	i := core.Intervention{Kind: core.StorageFenceForVMs, Machine: machine, Impact: &core.Impact{WorkingDisk: workingDisk}}
	return opennebula.ObstacleOfVerdict(core.Gate(&core.State{}, core.View{}, 0, i))
}

func (w *world) CheckSilence(context.Context, core.NodeName) opennebula.FenceObstacle {
	_ = w.call("CheckSilence", func() {})
	return w.heardNow
}

func (w *world) Monitors(context.Context) ([]netip.Addr, error) {
	return nil, w.call("Monitors", func() {})
}

func (w *world) CheckPermissions(context.Context, []string) error {
	return w.call("CheckPermissions", func() {})
}

func (w *world) Clients(_ context.Context, images []string, ping bool) (map[string]ceph.ImageClients, error) {
	all := map[string]ceph.ImageClients{}
	return all, w.call("Clients", func() {
		for _, image := range images {
			found, exists := w.images[image]
			found.Missing = !exists
			if !ping {
				found.Responding = nil
			}
			all[image] = found
		}
	})
}

func (w *world) Block(_ context.Context, block ceph.HostBlock) error {
	return w.call("Block", func() {
		w.blocked = block.Addresses
		w.note("block %v %v %v", block.Addresses, block.Clients, block.Images)
	})
}

func (w *world) Blocked(_ context.Context, addresses []netip.Addr) (blocked []netip.Addr, err error) {
	err = w.call("Blocked", func() {
		blocked = slices.DeleteFunc(slices.Clone(addresses), func(ip netip.Addr) bool { return !slices.Contains(w.blocked, ip) })
	})
	return blocked, err
}

func (w *world) Unblock(context.Context, []netip.Addr) error {
	return w.call("Unblock", func() {
		w.blocked = nil
		w.note("unblock")
	})
}

func (w *world) Addresses(context.Context, []netip.Addr) (libvirt.Addresses, error) {
	return w.addresses, w.call("Addresses", func() {})
}

func (w *world) Copies(context.Context) (copies []libvirt.Copy, err error) {
	err = w.call("Copies", func() { copies = w.writers.Copies })
	return copies, err
}

func (w *world) Writers(context.Context) (writers libvirt.Writers, err error) {
	err = w.call("Writers", func() { writers = w.writers })
	return writers, err
}

func (w *world) Kill(_ context.Context, listed libvirt.Writers) error {
	return w.call("Kill", func() {
		var vms []int
		for _, c := range listed.Copies {
			vms = append(vms, c.VM)
		}
		left := slices.DeleteFunc(slices.Clone(w.writers.Copies), func(c libvirt.Copy) bool { return slices.Contains(vms, c.VM) })
		w.writers = w.survivors
		w.writers.Copies = slices.Concat(left, w.survivors.Copies)
		w.note("kill %v %v", vms, slices.Concat(listed.Deployments, listed.Sessions))
	})
}
