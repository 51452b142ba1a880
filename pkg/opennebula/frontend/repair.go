package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
)

// workReconcile is the work of a holder that repairs OpenNebula.
const workReconcile = "opennebula-reconcile"

const (
	// maxPasses bounds one call. A VM needs up to four commands, one after the other.
	maxPasses = 6
	// ordersPerPass is how many commands are run before the state is read again.
	ordersPerPass = 25
	// detailsAtOnce is how many VMs oned is asked for at the same time.
	detailsAtOnce = 4
	// maxDetails bounds the VMs of one pass. Those that run are not counted.
	maxDetails = 2000
	// passLimit bounds one pass without its fences.
	passLimit = 2 * time.Minute
)

// reconcile finds what OpenNebula has to repair, and repairs it on request. The front-end's holder does
// that. It ends with its caller.
func (s *Server) reconcile(ctx context.Context, c requests.Caller, ask opennebula.Reconcile, send func(any) error) (opennebula.Reconciled, error) {
	holder, err := s.frontEndHolder(ask.Service)
	if err != nil {
		return opennebula.Reconciled{}, err
	}
	return requests.AskAttended[opennebula.Reconciled](ctx, s.Server, c, holder, workReconcile, ask, send)
}

// reconcileHere is the holder's part.
func (s *Server) reconcileHere(ctx context.Context, by string, ask opennebula.Reconcile, say func(string)) (opennebula.Reconciled, error) {
	ctx, end := requests.Attend(ctx)
	defer end()
	r, err := s.newRepair(ask.Service, by, say)
	if err != nil {
		return opennebula.Reconciled{}, err
	}
	r.checked = ask.Checked
	if !ask.Apply {
		found, err := r.look(ctx)
		return opennebula.Reconciled{Findings: plain(found)}, err
	}
	return r.apply(ctx)
}

func plain(found []reconcile.Finding) []opennebula.Finding {
	all := make([]opennebula.Finding, 0, len(found))
	for _, f := range found {
		all = append(all, f.Finding)
	}
	return all
}

// repair repairs what one front-end has left.
type repair struct {
	server  *Server
	service core.ServiceName
	client  *oned.Client
	by      string
	say     func(string)
	facts   reconcile.Facts // of the last look
	checked []string        // hosts on which an operator has looked
	held    core.Epoch      // under which the hosts had been disabled before the last look
	// compared is what OpenNebula believes, and what runs, at the last look.
	compared reconcile.Comparison
}

func (s *Server) newRepair(service core.ServiceName, by string, say func(string)) (*repair, error) {
	client, err := s.frontEnd(service)
	if err != nil {
		return nil, err
	}
	return &repair{server: s, service: service, client: client, by: by, say: say}, nil
}

// look reads the state of keepone and of OpenNebula, and returns what is to repair.
func (r *repair) look(ctx context.Context) ([]reconcile.Finding, error) {
	ctx, cancel := clock.WithTimeout(ctx, passLimit)
	defer cancel()
	facts := r.server.Facts(ctx)
	if facts.FromFollower || !facts.Quorum { // I3: only a leader knows which hosts are silent
		return nil, &api.Error{Code: api.CodeNoQuorum, Message: "there is no leader, so keepone does not know which hosts are off"}
	}
	state := r.server.Cluster.State()
	r.held = r.server.repairs.heldAt(r.service)
	settle, err := r.settle(ctx)
	if err != nil {
		return nil, r.unanswered(err)
	}
	f := reconcile.Facts{
		State: state, View: facts.View, Now: facts.Now, Wall: facts.At, Settle: settle, Off: r.hostsOff(ctx, state), Details: map[int]oned.Details{},
	}
	f.Started = f.Wall.Add(-f.Now.Sub(restart.StartOrdered(state, r.service)))
	if f.Hosts, err = r.client.Hosts(ctx); err != nil {
		return nil, r.unanswered(err)
	}
	if f.VMs, err = r.client.VMs(ctx); err != nil {
		return nil, r.unanswered(err)
	}
	if f.Shared, err = r.client.SharedDatastores(ctx); err != nil {
		return nil, r.unanswered(err)
	}
	if f.Reach, err = r.server.reach(ctx, r.client, r.service, f, f.Lost()); err != nil {
		return nil, r.unanswered(err)
	}
	if err := r.readDetails(ctx, &f); err != nil {
		return nil, err
	}
	r.facts = f
	found := r.compare(ctx, f)
	return found, r.conclude(ctx)
}

// hostsOff returns the hosts without keepone that were fenced and whose BMC reports off now.
func (r *repair) hostsOff(ctx context.Context, state core.State) map[core.NodeName]bool {
	ctx, cancel := clock.WithTimeout(ctx, hostPowerLimit)
	defer cancel()
	off := make([]bool, len(state.Spec.Hosts))
	var readings clock.Group
	for i, host := range state.Spec.Hosts {
		if _, fenced := state.FencedHost(host.Name); fenced {
			readings.Go(ctx, func(ctx context.Context) {
				is, err := r.server.IsOff(ctx, host.Name)
				off[i] = is && err == nil
			})
		}
	}
	readings.Wait()
	all := map[core.NodeName]bool{}
	for i, host := range state.Spec.Hosts {
		all[host.Name] = off[i]
	}
	return all
}

// unanswered is the error of a front-end that does not answer a request to read. If it refuses the
// login, the error says what to do.
func unanswered(service core.ServiceName, err error) error {
	if errors.Is(err, oned.ErrLogin) {
		return frontEndError(service, err, nil)
	}
	return fmt.Errorf("OpenNebula has not answered: %w", err)
}

func (r *repair) unanswered(err error) error { return unanswered(r.service, err) }

// settle returns how long OpenNebula may need to correct its state. Its default interval is a minute.
func (r *repair) settle(ctx context.Context) (time.Duration, error) {
	interval, err := r.client.MonitoringInterval(ctx)
	if interval > 0 {
		return 4 * interval, err
	}
	return reconcile.Settle, err
}

func (r *repair) readDetails(ctx context.Context, f *reconcile.Facts) error {
	need := reconcile.NeedDetails(*f)
	need = need[:min(len(need), maxDetails)]
	var running sync.WaitGroup
	var mu sync.Mutex
	var failed error
	free := make(chan struct{}, detailsAtOnce)
	for _, vm := range need {
		free <- struct{}{}
		running.Go(func() {
			defer func() { <-free }()
			d, err := r.client.Details(ctx, vm)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				f.Details[vm] = d
			case ctx.Err() != nil:
				failed = r.unanswered(err)
			default: // it may have been deleted meanwhile
				r.server.Log.Debug("read a VM", "service", string(r.service), "vm", vm, "err", err)
			}
		})
	}
	running.Wait()
	return failed
}

// apply runs the safe commands until none is left, and returns them with what remains. Further hosts
// that fail meanwhile are not fenced.
func (r *repair) apply(ctx context.Context) (opennebula.Reconciled, error) {
	var done []opennebula.Finding
	tried := map[string]bool{}
	for pass := range maxPasses {
		found, err := r.look(ctx)
		if err != nil {
			return opennebula.Reconciled{Findings: done}, err
		}
		todo := slices.DeleteFunc(slices.Clone(found), func(f reconcile.Finding) bool {
			return f.Order == "" || tried[f.Command] || f.Order == reconcile.OrderFence && pass > 0
		})
		if len(todo) == 0 || pass == maxPasses-1 {
			rest := slices.DeleteFunc(plain(found), func(f opennebula.Finding) bool { return tried[f.Command] })
			return opennebula.Reconciled{Findings: append(done, rest...)}, nil
		}
		// A fence may take minutes. What is known of the other hosts is fresh now.
		slices.SortStableFunc(todo, func(a, b reconcile.Finding) int { return cmp.Compare(fences(a), fences(b)) })
		todo = todo[:min(len(todo), ordersPerPass)]
		recorded := r.record(ctx, todo)
		for _, f := range todo {
			if !r.isHere() {
				return opennebula.Reconciled{Findings: done}, api.Refuse("%s has just moved away from %s: repeat the command", r.service, r.server.Node)
			}
			tried[f.Command] = true
			r.say(f.Command)
			err := recorded
			if err == nil {
				err = r.run(ctx, f)
			}
			if err != nil {
				f.Failure = err.Error()
				r.say(f.Command + " failed: " + f.Failure)
			}
			f.Done = f.Failure == ""
			done = append(done, f.Finding)
			if ctx.Err() != nil {
				return opennebula.Reconciled{Findings: done}, ctx.Err()
			}
		}
	}
	return opennebula.Reconciled{Findings: done}, nil
}

// isHere reports whether this node still runs the front-end.
func (r *repair) isHere() bool { return r.server.runningFrontEnds()[r.service] == r.server.Node }

// fences returns 1 for an order to fence a host, and otherwise 0.
func fences(f reconcile.Finding) int {
	if f.Order == reconcile.OrderFence {
		return 1
	}
	return 0
}

// errChanged means that a VM needs another command than a moment ago.
var errChanged = errors.New("its state has changed meanwhile: nothing was done")

// record adds orders to the history before they are carried out, so that an operation is not repeated while the
// repetition still runs, also after a further failover. A fence has events of its own.
func (r *repair) record(ctx context.Context, orders []reconcile.Finding) error {
	orders = slices.DeleteFunc(slices.Clone(orders), func(f reconcile.Finding) bool { return f.Order == reconcile.OrderFence })
	for _, event := range reconcile.Events(orders, r.service, r.server.Node, r.by) {
		if err := r.server.Commit(ctx, event); err != nil {
			return err
		}
	}
	return nil
}

// run carries out one order that the history has. OrderRecreate deletes the disks of a VM that runs, so the VM is
// read again right before.
func (r *repair) run(ctx context.Context, f reconcile.Finding) error {
	if f.Order == reconcile.OrderFence {
		answer, err := r.server.FenceHost(ctx, r.service, f.Host, r.say)
		if err == nil && answer.State != core.RequestDone {
			err = errors.New(strings.TrimSuffix(answer.Text, "."))
		}
		return err
	}
	if err := r.checkUnchanged(ctx, f); err != nil {
		return err
	}
	if f.VM != opennebula.NoVM && f.Order != reconcile.OrderResched {
		if err := r.endDeployment(ctx, f); err != nil {
			return err
		}
		if err := r.checkVM(ctx, f); err != nil { // what was ended has failed now
			return err
		}
	}
	switch f.Order {
	case reconcile.OrderEnable:
		return r.client.SetHost(ctx, f.HostID, oned.EnableHost)
	case reconcile.OrderResched, reconcile.OrderResume:
		return r.client.Act(ctx, f.VM, string(f.Order))
	case reconcile.OrderRetry:
		return r.client.Recover(ctx, f.VM, oned.RecoverRetry)
	case reconcile.OrderSuccess:
		return r.client.Recover(ctx, f.VM, oned.RecoverSuccess)
	case reconcile.OrderFailure:
		return r.client.Recover(ctx, f.VM, oned.RecoverFailure)
	case reconcile.OrderRecreate:
		return r.client.Recover(ctx, f.VM, oned.RecoverRecreate)
	case reconcile.OrderFence, reconcile.OrderShow:
	}
	return fmt.Errorf("unknown order %q", f.Order)
}

// checkUnchanged returns an error if the node or the VM has changed since the last look. OpenNebula may
// have moved the VM, and a second move would interrupt it.
func (r *repair) checkUnchanged(ctx context.Context, f reconcile.Finding) error {
	was, is := r.facts.State.Nodes[f.Node], r.server.Cluster.State().Nodes[f.Node]
	if was.BootID != is.BootID || was.State != is.State {
		return errChanged
	}
	if f.VM == opennebula.NoVM {
		return r.checkStillRunning(ctx, f.HostID)
	}
	return r.checkVM(ctx, f)
}

// checkVM returns an error if the VM of a finding has changed since the last look.
func (r *repair) checkVM(ctx context.Context, f reconcile.Finding) error {
	if f.VM == opennebula.NoVM {
		return nil
	}
	d, err := r.client.Details(ctx, f.VM)
	if err != nil {
		return err
	}
	if was := r.facts.Details[f.VM]; d.State != was.State || d.LCM != was.LCM || d.Resched != was.Resched || d.Last().HostID != was.Last().HostID {
		return errChanged
	}
	return nil
}

// noticeDelay is more than OpenNebula takes to correct the VMs of a host after the host itself.
const noticeDelay = 2 * time.Second

// checkStillRunning returns an error if OpenNebula does not count a VM of a lost host as running any
// more.
func (r *repair) checkStillRunning(ctx context.Context, host int) error {
	if err := clock.Pause(ctx, noticeDelay); err != nil {
		return err
	}
	vms, err := r.client.VMs(ctx)
	if err != nil {
		return r.unanswered(err)
	}
	if !slices.ContainsFunc(vms, func(vm oned.VM) bool {
		return vm.HostID == host && vm.State == oned.StateActive && vm.LCM == oned.LCMRunning
	}) {
		return errChanged
	}
	return nil
}
