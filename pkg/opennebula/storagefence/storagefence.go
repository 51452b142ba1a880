package storagefence

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Cluster is keepone's cluster.
type Cluster interface {
	table.Cluster
	Now() core.Time
}

// Ceph is keepone's Ceph cluster. No method sends a command after the deadline of its context.
type Ceph interface {
	Monitors(context.Context) ([]netip.Addr, error)
	// CheckPermissions returns an error if keepone may not read the pools, or could not release a host.
	CheckPermissions(ctx context.Context, pools []string) error
	// Clients returns the clients of images. With ping it also finds out which of them respond.
	Clients(ctx context.Context, images []string, ping bool) (map[string]ceph.ImageClients, error)
	// Block returns once the OSDs refuse the host.
	Block(context.Context, ceph.HostBlock) error
	// Blocked returns those of the addresses that are on the blocklist.
	Blocked(context.Context, []netip.Addr) ([]netip.Addr, error)
	Unblock(context.Context, []netip.Addr) error
}

// Host is a KVM host. libvirt.Host implements it.
type Host interface {
	Addresses(ctx context.Context, destinations []netip.Addr) (libvirt.Addresses, error)
	Copies(context.Context) ([]libvirt.Copy, error)
	Writers(context.Context) (libvirt.Writers, error)
	Kill(context.Context, libvirt.Writers) error
}

const (
	// cephTimeout limits the commit of a step together with its call of Ceph. It is longer than the read lease of a lost
	// OSD.
	cephTimeout = 25 * time.Second
	// commandLifetime is how long after the commit of a step its command may still reach Ceph. The opposite command
	// waits that long, unless the step has finished.
	commandLifetime = cephTimeout + 5*time.Second
	commitTimeout   = 5 * time.Second
	// maxDetail limits the message of another program in a row.
	maxDetail = 200
)

var (
	errNotStored = errors.New("can't store the storage fence")
	errOvertaken = errors.New("another node has changed its storage fence")
)

// record is the row of one machine as it was last read or written.
type record struct {
	opennebula.StorageFence
	cluster Cluster
	machine core.NodeName
	state   core.State // that contains the row
	wait    string     // see Request.Wait
}

func readRecord(cluster Cluster, machine core.NodeName) *record {
	state, _ := cluster.Watch()
	return &record{StorageFence: opennebula.StorageFenceOf(&state, machine), cluster: cluster, machine: machine, state: state}
}

func (r *record) stored() core.Row {
	return r.state.Rows(opennebula.StorageFences.Name)[string(r.machine)]
}

// age returns how long ago the row was committed.
func (r *record) age() time.Duration { return r.cluster.Now().Sub(r.stored().At) }

// mayHaveCommandInFlight reports whether the fence is in a step whose command may still reach Ceph.
func (r *record) mayHaveCommandInFlight(step opennebula.FenceStep) bool {
	return r.Step == step && r.age() < commandLifetime
}

// commit stores the record with a step, and adds an event unless its text is empty. It fails if the row has changed since
// it was read, so its success also shows that the previous step was still the current one.
func (r *record) commit(ctx context.Context, step opennebula.FenceStep, event string) error {
	ctx, cancel := clock.WithTimeout(ctx, commitTimeout)
	defer cancel()
	r.Step = step
	command, err := opennebula.StorageFences.Put(&r.state, string(r.machine), r.StorageFence)
	if err != nil {
		return err
	}
	if event != "" {
		command.EventKind = core.EventStorageFence
		command.Node = r.machine
		command.Reason = core.Truncate(event, core.MaxText)
	}
	_, err = r.cluster.Propose(ctx, command)
	if err == nil {
		err = r.awaitApplied(ctx, command)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errNotStored, err)
	}
	return nil
}

// awaitApplied waits until this node's State has a command that the leader has committed.
func (r *record) awaitApplied(ctx context.Context, command core.SetRow) error {
	for {
		state, changed := r.cluster.Watch()
		switch row := state.Rows(command.Table)[command.Key]; {
		case row.Version == command.Expect:
		case row.Value != command.Value:
			return errOvertaken
		default:
			r.state = state
			return nil
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return err
		}
	}
}

// obstacleOf returns the obstacle for an error, or none for nil.
func obstacleOf(err error) opennebula.FenceObstacle {
	if err == nil {
		return opennebula.FenceObstacle{}
	}
	if failure, is := errors.AsType[*fault.Failure](err); is && failure.Code == fault.CodeNoCap {
		return opennebula.FenceObstacle{Kind: opennebula.FenceNoPermission, Detail: detailOf(failure)}
	}
	return opennebula.FenceObstacle{Kind: opennebula.FenceFailed, Detail: detailOf(err)}
}

func detailOf(err error) string {
	return core.Truncate(strings.Join(strings.Fields(err.Error()), " "), maxDetail)
}

// addressSet returns the addresses of all lists, sorted and without duplicates.
func addressSet(lists ...[]netip.Addr) []netip.Addr {
	all := slices.Concat(lists...)
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}
