package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

const (
	// placeTimeout limits the query to one machine. A node needs up to libvirt.Limit.
	placeTimeout = libvirt.Limit + requests.CallTimeout
	// placesAtOnce is how many machines are queried concurrently.
	placesAtOnce = 32
)

// compare returns what needs repair. It queries the machines for their running VMs before anything that may start a VM, and
// while VMs are unconfirmed after a rollback or restore.
func (r *repair) compare(ctx context.Context) ([]reconcile.Finding, error) {
	f := r.facts
	found := f.LeaveToRestart(r.service, reconcile.Find(f))
	r.compared = reconcile.Comparison{Facts: f, Service: r.service, Seen: opennebula.StoppedOf(&f.State, r.service).Seen}
	var unconfirmed opennebula.Unconfirmed
	if service := f.State.Services[r.service]; service.IsTurnedBack() || !service.TurnedBack.Pending() {
		r.compared.TurnedBack = service.TurnedBack
		unconfirmed = opennebula.UnconfirmedOf(&f.State, r.service)
	}
	doubtful := r.doubtfulStoppedVMs()
	needsConfirmation := !unconfirmed.IsEmpty() || len(doubtful) > 0
	if r.compared.TurnedBack.Pending() || needsConfirmation || reconcile.OrdersVM(found) {
		r.compared.Places = r.places(ctx, f)
		if err := r.readMissingDetails(ctx, r.compared.NeedDisks()); err != nil {
			return nil, err
		}
		if !r.compared.Agrees() { // the scheduler may have moved a VM while the machines were queried
			r.compared.Later, _ = r.client.VMs(ctx) // without it, such a VM is reported until the next inspection
		}
	}
	if !unconfirmed.IsEmpty() {
		if err := r.confirm(ctx, unconfirmed); err != nil {
			return nil, err
		}
	}
	if err := r.confirmStopped(ctx, doubtful); err != nil {
		return nil, err
	}
	return r.compared.Compare(found), nil
}

// confirm stores which VMs are still unconfirmed after the machines have been queried.
func (r *repair) confirm(ctx context.Context, earlier opennebula.Unconfirmed) error {
	if err := r.readMissingDetails(ctx, r.compared.NeedConfirmation(earlier)); err != nil {
		return err
	}
	r.compared.Unconfirmed = r.compared.Confirm(earlier)
	key := string(r.service)
	command, err := opennebula.UnconfirmedVMs.Put(&r.facts.State, key, r.compared.Unconfirmed)
	if err != nil || command.Value == r.facts.State.Rows(opennebula.UnconfirmedVMs.Name)[key].Value {
		return err
	}
	command.Service = r.service
	return r.server.CommitChange(ctx, func(s *core.State) (core.Command, error) {
		if s.Rows(command.Table)[key].Version != command.Expect {
			return nil, nil // another inspection was faster
		}
		return command, nil
	})
}

// readMissingDetails reads the details of those VMs that this comparison has not read yet.
func (r *repair) readMissingDetails(ctx context.Context, vms []int) error {
	unread := slices.DeleteFunc(slices.Clone(vms), func(vm int) bool {
		_, isRead := r.inventory.Details[vm]
		return isRead
	})
	if err := r.inventory.ReadDetails(ctx, r.client, unread); err != nil {
		return r.unanswered(err)
	}
	return nil
}

// places queries all machines for their running VMs.
func (r *repair) places(ctx context.Context, f reconcile.Facts) []reconcile.Place {
	places, off := f.Ask()
	var due []*reconcile.Place
	for i := range places {
		if !off[i] {
			due = append(due, &places[i])
		}
	}
	for batch := range slices.Chunk(due, placesAtOnce) {
		var asking clock.Group
		for _, place := range batch {
			asking.Go(ctx, func(ctx context.Context) { r.fillPlace(ctx, f, place) })
		}
		asking.Wait()
	}
	return places
}

func (r *repair) fillPlace(ctx context.Context, f reconcile.Facts, place *reconcile.Place) {
	ctx, cancel := clock.WithTimeout(ctx, placeTimeout)
	defer cancel()
	var err error
	place.VMs, err = r.askPlace(ctx, f, *place)
	place.Accepted = slices.Contains(r.checked, place.Name)
	place.Checked = err != nil && place.Accepted
	if err != nil && !place.Checked {
		place.Failure = err.Error()
	}
}

// askPlace queries a node over keepone's own connection. It queries any other host as OpenNebula does: by SSH as oneadmin,
// from the front-end's container.
func (r *repair) askPlace(ctx context.Context, f reconcile.Facts, p reconcile.Place) ([]libvirt.VM, error) {
	if f.State.Spec.Node(p.Machine) != nil {
		if f.View.Nodes[p.Machine].Live != core.LiveOnline {
			return nil, errors.New("it sends no heartbeats, and is not proven off")
		}
		answer, err := requests.Ask[access.RunningVMs](ctx, r.server.Server, requests.Caller{Name: r.by}, p.Machine, access.WorkListVMs, struct{}{}, func(string) {})
		if err == nil && answer.None && p.HostID != reconcile.NoHost { // another hypervisor may run VMs there
			err = libvirt.ErrNone
		}
		return answer.VMs, err
	}
	if p.HostID == reconcile.NoHost {
		return nil, errors.New("OpenNebula does not know it, so its front-end can't log in there")
	}
	return libvirt.AllVMs(ctx, libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
		return r.server.Login(ctx, r.service, p.Name, script)
	}))
}

// checkNames returns an error if an operator has confirmed a host that does not exist.
func (r *repair) checkNames() error {
	for _, name := range r.checked {
		if !slices.ContainsFunc(r.compared.Places, func(p reconcile.Place) bool { return p.Name == name }) && len(r.compared.Places) > 0 {
			return rpc.Refuse("%q is neither a host of OpenNebula nor in the cluster document: use the name that the finding shows", core.Truncate(name, access.MaxHostName))
		}
	}
	return nil
}
