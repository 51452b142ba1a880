package frontend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
)

// workListVMs is the work of any node: it reports which VMs of OpenNebula its hypervisor runs.
const workListVMs = "list-vms"

// runningVMs is the answer.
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
	// placesLimit bounds the questions to all machines. A node needs up to libvirt.Limit.
	placesLimit = libvirt.Limit + requests.CallLimit
	// placesAtOnce is how many machines are asked at the same time.
	placesAtOnce = 16
)

// compare returns what is to repair. Before anything that may start a VM it asks the machines which ones
// they run.
func (r *repair) compare(ctx context.Context, f reconcile.Facts) []reconcile.Finding {
	found := leaveToRestarter(&f.State, r.service, reconcile.Find(f))
	r.compared = reconcile.Comparison{Facts: f, Service: r.service}
	if service := f.State.Services[r.service]; service.IsTurnedBack() || !service.TurnedBack.Pending() {
		r.compared.TurnedBack = service.TurnedBack
	}
	if r.compared.TurnedBack.Pending() || reconcile.OrdersVM(found) {
		r.compared.Places = r.places(ctx, f)
		if !r.compared.Agrees() { // the scheduler may have moved a VM while the machines were asked
			r.compared.Later, _ = r.client.VMs(ctx) // without it, such a VM is reported until the next look
		}
	}
	return r.compared.Compare(found)
}

// places asks all machines which VMs they run.
func (r *repair) places(ctx context.Context, f reconcile.Facts) []reconcile.Place {
	ctx, cancel := clock.WithTimeout(ctx, placesLimit)
	defer cancel()
	places, off := f.Ask()
	free := make(chan struct{}, placesAtOnce)
	var asked clock.Group
	for i := range places {
		if off[i] {
			continue
		}
		free <- struct{}{}
		asked.Go(ctx, func(ctx context.Context) {
			defer func() { <-free }()
			var err error
			places[i].VMs, err = r.askPlace(ctx, f, places[i])
			places[i].Checked = err != nil && slices.Contains(r.checked, places[i].Name)
			if err != nil && !places[i].Checked {
				places[i].Failure = err.Error()
			}
		})
	}
	asked.Wait()
	return places
}

// askPlace asks a node over keepone's own connection. Any other host is asked as OpenNebula does it: by SSH
// as oneadmin, from the front-end's container.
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

// login runs a command on a host of OpenNebula, from the front-end's container.
func (s *Server) login(ctx context.Context, service core.ServiceName, host, script string) ([]byte, error) {
	code, out, err := s.FrontEnds.Run(ctx, service, oned.User{}, []string{
		"runuser", "-u", "oneadmin", "--", "ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=5", "-o", "LogLevel=ERROR", "--", host, script,
	}, nil)
	switch {
	case err != nil:
		return nil, err
	case code == libvirt.NotFound:
		return nil, libvirt.ErrNone
	case code != 0:
		return []byte(out), fmt.Errorf("log in from the front-end as oneadmin: exit code %d: %s", code, core.Truncate(out, maxHostName))
	}
	return []byte(out), nil
}

// checkNames returns an error if an operator has confirmed a host that does not exist.
func (r *repair) checkNames() error {
	for _, name := range r.checked {
		if !slices.ContainsFunc(r.compared.Places, func(p reconcile.Place) bool { return p.Name == name }) && len(r.compared.Places) > 0 {
			return api.Refuse("%q is neither a host of OpenNebula nor in the cluster document: use the name that the finding has", core.Truncate(name, maxHostName))
		}
	}
	return nil
}

// endLogins ends the SSH connections of OpenNebula's drivers to a host: the shared one, and then each client. The host
// is the argument.
const endLogins = `
timeout 2 runuser -u oneadmin -- ssh -O exit "$1" >/dev/null 2>&1
for process in /proc/[0-9]*; do
	{ tr '\0' '\n' <"$process/cmdline"; } 2>/dev/null | {
		read -r program
		[ "${program##*/}" = ssh ] && grep -qxF -e "$1" -e "oneadmin@$1"
	} && kill "${process#/proc/}" 2>/dev/null
done
true`

// loginsLimit bounds endLogins. A shared connection that hangs does not answer the order to exit.
const loginsLimit = 30 * time.Second

// endDeployment ends what a driver still tries on a host that is proven off. A deployment that hangs in ssh would go
// on when the host is back, and the VM would run there and on its new host (I3).
func (r *repair) endDeployment(ctx context.Context, f reconcile.Finding) error {
	if !r.facts.IsOff(f.HostID) {
		return nil
	}
	return r.server.endLogins(ctx, r.service, f.Host)
}

// endLogins ends the SSH connections of a front-end to a host.
func (s *Server) endLogins(ctx context.Context, service core.ServiceName, host string) error {
	ctx, cancel := clock.WithTimeout(ctx, loginsLimit)
	defer cancel()
	code, out, err := s.FrontEnds.Run(ctx, service, oned.User{}, []string{"/bin/sh", "-c", endLogins, "sh", host}, nil)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, core.Truncate(out, maxHostName))
	}
	if err != nil {
		return fmt.Errorf("end OpenNebula's SSH connections to %s: %w", host, err)
	}
	return nil
}
