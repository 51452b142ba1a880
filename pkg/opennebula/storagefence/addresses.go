package storagefence

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// A Ceph client takes the address from which it has reached its first monitor, and the OSDs compare that one with the
// blocklist. So the addresses of a host are those of its routes to the monitors. The watchers of its running VMs confirm them.

const (
	// maxObservers limits the size of a row.
	maxObservers = 16
	// secondOpinionAfter races a VM that is starting or stopping, and so has no watcher.
	secondOpinionAfter = 5 * time.Second
	// reconnectOpinions is the number of further opinions while no VM of a host has a watcher. After an outage of the network
	// Ceph's clients pause for up to 15 s between their attempts, first for a monitor and then for an OSD.
	reconnectOpinions = 12
)

// checkAddresses stores the addresses of a machine, and whether a storage fence would work for it. It returns an error if
// the check should be repeated soon.
func (k *Keeper) checkAddresses(ctx context.Context, machine core.NodeName, host Host) error {
	state, _ := k.Cluster.Watch()
	old, _ := opennebula.CephAddresses.Get(&state, string(machine))
	found, failure := k.findAddresses(ctx, &state, machine, host)
	for repeated := 0; failure == nil && repeated < furtherOpinions(old.Value, found); repeated++ {
		if err := clock.Pause(ctx, secondOpinionAfter); err != nil {
			return err
		}
		found, failure = k.findAddresses(ctx, &state, machine, host)
	}
	switch {
	case failure != nil && old.Value.Boot == found.Boot: // the machine may have just been unplugged
		return failure
	case failure != nil:
		found.Obstacle = opennebula.FenceObstacle{Kind: opennebula.FenceUnchecked, Detail: detailOf(failure)}
		found.Addresses = old.Value.Addresses // they still explain old locks
	case found.Obstacle.Exists():
		failure = errors.New(found.Obstacle.Text())
	}
	command, err := opennebula.CephAddresses.Put(&state, string(machine), found)
	if err == nil && command.Value != state.Rows(command.Table)[command.Key].Value {
		ctx, cancel := clock.WithTimeout(ctx, commitTimeout)
		defer cancel()
		_, err = k.Cluster.Propose(ctx, command)
	}
	return errors.Join(failure, err)
}

// furtherOpinions returns how often a check has to be repeated before its obstacle is stored.
func furtherOpinions(old, found opennebula.HostAddresses) int {
	hadNoObstacle := old.Boot == found.Boot && len(old.Addresses) > 0 && !old.Obstacle.Exists()
	switch {
	case !found.Obstacle.Exists() || found.Obstacle.Kind == opennebula.FenceNoPermission:
		return 0
	case found.Obstacle.Kind == opennebula.FenceOtherCluster && hadNoObstacle:
		return reconnectOpinions
	}
	return 1
}

func (k *Keeper) findAddresses(ctx context.Context, state *core.State, machine core.NodeName, host Host) (opennebula.HostAddresses, error) {
	ctx, cancel := clock.WithTimeout(ctx, 2*cephTimeout)
	defer cancel()
	old, _ := opennebula.CephAddresses.Get(state, string(machine))
	found := opennebula.HostAddresses{Boot: opennebula.BootOf(state, machine), Mismatch: lastMismatch(old.Value), Observers: old.Value.Observers}
	own, err := k.addressesOf(ctx, host)
	if err != nil {
		return found, err
	}
	if len(own.Sources) == 0 {
		return found, errors.New("it has no route to Ceph's monitors")
	}
	found.Addresses = addressSet(own.Sources)
	if node := state.Spec.Node(machine); node != nil { // its route may change to another link when one fails
		found.Addresses = addressSet(found.Addresses, node.Links)
	}
	if inherited := inheritedFence(state, machine, found.Addresses); inherited.Exists() { // Ceph refuses this machine
		found.Obstacle = inherited
		return found, nil
	}
	isBlocked, err := k.recordFences(ctx, state, map[core.NodeName][]netip.Addr{machine: found.Addresses})
	if isBlocked && err == nil {
		return found, errStillBlocked
	}
	if err == nil {
		err = k.Ceph.CheckPermissions(ctx, opennebula.Pools(state))
	}
	if err == nil {
		err = k.compareClients(ctx, state, host, slices.Concat(own.Local, own.Sources), &found)
	}
	if refused := obstacleOf(err); refused.Kind == opennebula.FenceNoPermission {
		found.Obstacle = refused
		return found, nil
	}
	found.Obstacle = found.Mismatch
	return found, err
}

// addressesOf returns the addresses of a host, with the sources of its routes to Ceph's monitors.
func (k *Keeper) addressesOf(ctx context.Context, host Host) (libvirt.Addresses, error) {
	ctx, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	monitors, err := k.Ceph.Monitors(ctx)
	if err != nil {
		return libvirt.Addresses{}, err
	}
	return host.Addresses(ctx, monitors)
}

// lastMismatch also reads the row of a version that stored a mismatch only as the obstacle.
func lastMismatch(row opennebula.HostAddresses) opennebula.FenceObstacle {
	if row.Obstacle.Kind == opennebula.FenceUnknownAddress || row.Obstacle.Kind == opennebula.FenceOtherCluster {
		return row.Obstacle
	}
	return row.Mismatch
}

// compareClients adds what Ceph shows about the clients of the host's VMs to found. Without VMs or without libvirt there is
// nothing to compare, and the last result stays.
func (k *Keeper) compareClients(ctx context.Context, state *core.State, host Host, local []netip.Addr, found *opennebula.HostAddresses) error {
	copies, _ := host.Copies(ctx)
	var images []string
	for _, c := range copies {
		images = append(images, c.Images...)
	}
	if len(images) == 0 {
		return nil
	}
	clients, err := k.Ceph.Clients(ctx, images, false)
	if err != nil {
		return err
	}
	known := knownAddressesOf(state)
	var watching []netip.Addr
	found.Mismatch = opennebula.FenceObstacle{Kind: opennebula.FenceOtherCluster, Detail: images[0]}
	for _, image := range images {
		own := clientsAt(local, clients[image].Watchers)
		for _, watcher := range clients[image].Watchers {
			switch ip := ceph.ClientIP(watcher); {
			case slices.Contains(own, watcher):
				watching = append(watching, ip)
			case len(own) == 0 || slices.Contains(clients[image].Owners, watcher):
				found.Mismatch = unknownAddress(watcher, image)
			case len(known.owners[ip]) == 0 && !slices.Contains(found.Observers, ip):
				found.Observers = append(found.Observers, ip)
			}
		}
	}
	if len(watching) == 0 {
		return nil
	}
	found.Addresses = addressSet(found.Addresses, watching)
	found.Observers = found.Observers[max(0, len(found.Observers)-maxObservers):]
	known.observers = append(known.observers, found.Observers...)
	found.Mismatch = known.stranger(images, clients, local)
	return nil
}
