package frontend

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
)

// workListVMs is the work of any node: it reports which VMs of OpenNebula its hypervisor runs.
const workListVMs = "list-vms"

// runningVMs is the response.
type runningVMs struct {
	VMs  []libvirt.VM
	None bool // the node has no libvirt
}

func (s *Server) listVMsHere(ctx context.Context, _ string, _ struct{}, _ func(string)) (runningVMs, error) {
	vms, err := s.ListVMs(ctx)
	if errors.Is(err, libvirt.ErrNone) {
		return runningVMs{None: true}, nil
	}
	return runningVMs{VMs: vms}, err
}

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
	r.compared = reconcile.Comparison{Facts: f, Service: r.service}
	var unconfirmed opennebula.Unconfirmed
	if service := f.State.Services[r.service]; service.IsTurnedBack() || !service.TurnedBack.Pending() {
		r.compared.TurnedBack = service.TurnedBack
		if f.State.Level >= core.LevelOf(core.SetRow{}) {
			unconfirmed = opennebula.UnconfirmedOf(&f.State, r.service)
		}
	}
	doubtful := r.doubtfulStoppedVMs()
	needsConfirmation := !unconfirmed.IsEmpty() || len(doubtful) > 0
	if r.compared.TurnedBack.Pending() || needsConfirmation || reconcile.OrdersVM(found) {
		r.compared.Places = r.places(ctx, f)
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
	place.Checked = err != nil && slices.Contains(r.checked, place.Name)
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
		answer, err := requests.Ask[runningVMs](ctx, r.server.Server, requests.Caller{Name: r.by}, p.Machine, workListVMs, struct{}{}, func(string) {})
		if err == nil && answer.None && p.HostID != reconcile.NoHost { // another hypervisor may run VMs there
			err = libvirt.ErrNone
		}
		return answer.VMs, err
	}
	if p.HostID == reconcile.NoHost {
		return nil, errors.New("OpenNebula does not know it, so its front-end can't log in there")
	}
	return libvirt.VMs(ctx, libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
		return r.server.login(ctx, r.service, p.Name, script)
	}))
}

// killedExit is the exit code of a program that SIGKILL has stopped, as at the end of its container.
const killedExit = 137

// loginNotTried is the error of a login whose ssh did not run to completion. It proves nothing about the host.
type loginNotTried struct{ error }

func (e loginNotTried) Unwrap() error { return e.error }

// login runs a command on a host of OpenNebula, from the front-end's container.
func (s *Server) login(ctx context.Context, service core.ServiceName, host, script string) ([]byte, error) {
	return loginResult(s.FrontEnds.Run(ctx, service, oned.User{}, loginCommand(host, script), nil))
}

func loginCommand(host, script string) []string {
	return []string{
		"runuser", "-u", "oneadmin", "--", "ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=5", "-o", "LogLevel=ERROR", "--", host, script,
	}
}

// loginResult returns the output of a loginCommand, and an error unless it has succeeded.
func loginResult(code int, out string, err error) ([]byte, error) {
	switch {
	case err != nil:
		return nil, loginNotTried{err}
	case code == libvirt.NotFound:
		return nil, libvirt.ErrNone
	case code == killedExit:
		return nil, loginNotTried{errors.New("ssh was killed in the front-end")}
	case code != 0:
		return []byte(out), fmt.Errorf("log in from the front-end as oneadmin: exit code %d: %s", code, core.Truncate(out, maxHostName))
	}
	return []byte(out), nil
}

// checkNames returns an error if an operator has confirmed a host that does not exist.
func (r *repair) checkNames() error {
	for _, name := range r.checked {
		if !slices.ContainsFunc(r.compared.Places, func(p reconcile.Place) bool { return p.Name == name }) && len(r.compared.Places) > 0 {
			return api.Refuse("%q is neither a host of OpenNebula nor in the cluster document: use the name that the finding shows", core.Truncate(name, maxHostName))
		}
	}
	return nil
}
