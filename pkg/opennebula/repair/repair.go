package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// workReconcile is the work of a holder that repairs OpenNebula.
const workReconcile = "opennebula-reconcile"

const (
	// maxPasses limits the passes of one call. A VM needs up to four commands, one after the other.
	maxPasses = 6
	// ordersPerPass is how many commands are run before the state is read again.
	ordersPerPass = 25
	// maxDetails limits the VMs of one pass. Running VMs are not counted.
	maxDetails = 2000
	// passTimeout limits one pass, not counting its fences.
	passTimeout = 2 * time.Minute
)

// reconcile finds what needs repair in OpenNebula, and repairs it on request. The front-end's holder does the work, and
// stops when the caller disconnects.
func (s *Server) reconcile(ctx context.Context, c requests.Caller, ask opennebula.Reconcile, send func(any) error) (opennebula.Reconciled, error) {
	holder, err := s.FrontEndHolder(ask.Service)
	if err != nil {
		return opennebula.Reconciled{}, err
	}
	return requests.AskCancellable[opennebula.Reconciled](ctx, s.Server, c, holder, workReconcile, ask, send)
}

// reconcileHere is the holder's part.
func (s *Server) reconcileHere(ctx context.Context, by string, ask opennebula.Reconcile, say func(string)) (opennebula.Reconciled, error) {
	ctx, end := requests.CancelWithCaller(ctx)
	defer end()
	r, err := s.newRepair(ask.Service, by, say)
	if err != nil {
		return opennebula.Reconciled{}, err
	}
	r.checked = ask.Checked
	if !ask.Apply {
		found, err := r.inspect(ctx)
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
	facts   reconcile.Facts // from the last inspection
	checked []string        // hosts that an operator has checked
	held    core.Epoch      // under which the hosts had been disabled before the last inspection
	// inventory is what the last inspection read from OpenNebula. facts shares its Details.
	inventory cloud.Inventory
	// compared is what OpenNebula listed, and what was running, at the last inspection.
	compared reconcile.Comparison
	// dueGroups are the security groups that applyGroups has to apply.
	dueGroups []int
}

func (s *Server) newRepair(service core.ServiceName, by string, say func(string)) (*repair, error) {
	client, err := s.Client(service)
	if err != nil {
		return nil, err
	}
	return &repair{server: s, service: service, client: client, by: by, say: say}, nil
}

// inspect reads the state of keepone and of OpenNebula, and returns what needs repair.
func (r *repair) inspect(ctx context.Context) ([]reconcile.Finding, error) {
	ctx, cancel := clock.WithTimeout(ctx, passTimeout)
	defer cancel()
	facts, err := r.leaderFacts(ctx)
	if err != nil {
		return nil, err
	}
	// I3: OpenNebula's times are by the clock of this node. The leader's clock may be wrong by hours.
	wall := clock.Now(ctx)
	off := r.machinesOff(ctx, r.server.Cluster.State(), facts.View)
	if len(off) > 0 { // a machine may have sent a heartbeat while a slow BMC was read
		if facts, err = r.leaderFacts(ctx); err != nil {
			return nil, err
		}
		wall = clock.Now(ctx)
	}
	state := r.server.Cluster.State()
	r.held = r.server.repairs.heldAt(r.service)
	config, err := r.client.Configuration(ctx)
	if err != nil {
		return nil, r.unanswered(err)
	}
	f := reconcile.Facts{State: state, View: facts.View, Now: facts.Now, Wall: wall, Settle: access.SettleTime(config), Off: off}
	run, started := r.server.onedRunOf(state, r.service, f.Now, f.Wall)
	f.Started = started
	if err := r.read(ctx, &f); err != nil {
		return nil, r.unanswered(err)
	}
	if err := r.readJobs(ctx, &f, run); err != nil {
		return nil, r.unanswered(err)
	}
	if err := r.gatherEvidence(ctx, &f, config.Datastores); err != nil {
		return nil, err
	}
	r.facts = f
	found, err := r.compare(ctx)
	if err != nil {
		return nil, err
	}
	return found, r.conclude(ctx)
}

// read adds what OpenNebula knows to the facts.
func (r *repair) read(ctx context.Context, f *reconcile.Facts) error {
	var err error
	if r.inventory, err = cloud.Read(ctx, r.client); err != nil {
		return err
	}
	f.Offers = map[int]oned.Offer{}
	for _, offer := range r.inventory.Hosts {
		f.Hosts = append(f.Hosts, offer.Host)
		f.Offers[offer.ID] = offer
	}
	f.VMs, f.Details = r.inventory.VMs, r.inventory.Details
	if f.Reach, err = r.server.Fencer.Reach(ctx, r.client, r.service, *f, f.Lost()); err != nil {
		return err
	}
	need := reconcile.NeedDetails(*f)
	if err := r.inventory.ReadDetails(ctx, r.client, need[:min(len(need), maxDetails)]); err != nil {
		return err
	}
	f.Shared, f.BeforeVersion7 = r.inventory.Storage.Shared, r.inventory.Storage.BeforeVersion7
	return nil
}

// executor returns what sends the commands for single VMs.
func (r *repair) executor() cloud.Executor {
	return cloud.Executor{API: r.client, Cluster: r.server.RestartCluster(), Service: r.service}
}

// leaderFacts returns what a leader with a quorum sees. Only a leader knows which hosts are silent (I3).
func (r *repair) leaderFacts(ctx context.Context) (api.Facts, error) {
	facts := r.server.Facts(ctx)
	if facts.FromFollower || !facts.Quorum {
		return facts, &rpc.Error{Code: rpc.CodeNoQuorum, Message: "there is no leader, so keepone does not know which hosts are off"}
	}
	return facts, nil
}

// machinesOff returns, for each node and host with a proof, whether it still counts as off.
func (r *repair) machinesOff(ctx context.Context, state core.State, view core.View) map[core.NodeName]bool {
	proven := slices.DeleteFunc(state.Spec.Machines(), func(m core.NodeSpec) bool {
		_, has := state.LastProof(m.Name)
		return !has
	})
	found := make([]hoststate.Machine, len(proven))
	var readings clock.Group
	for i, m := range proven {
		readings.Go(ctx, func(ctx context.Context) {
			found[i] = hoststate.Read(ctx, &state, view, m.Name, r.server.IsOff, r.server.Cluster.Now)
		})
	}
	readings.Wait()
	off := map[core.NodeName]bool{}
	for _, m := range found {
		off[m.Name] = m.State == hoststate.Off
	}
	return off
}

func (r *repair) unanswered(err error) error { return access.Unanswered(r.service, err) }

// apply runs the safe commands until none is left, and returns them with what remains. Further hosts
// that fail meanwhile are not fenced.
func (r *repair) apply(ctx context.Context) (opennebula.Reconciled, error) {
	var done []opennebula.Finding
	tried := map[string]bool{}
	for pass := range maxPasses {
		found, err := r.inspect(ctx)
		if err != nil {
			return opennebula.Reconciled{Findings: done}, err
		}
		r.stopStalledMoves(ctx, found)
		todo := slices.DeleteFunc(slices.Clone(found), func(f reconcile.Finding) bool {
			isLateFence := f.Order == reconcile.OrderFence && pass > 0
			return f.Order == "" || tried[f.Command+f.State] || isLateFence
		})
		if len(todo) == 0 || pass == maxPasses-1 {
			rest := slices.DeleteFunc(plain(found), func(f opennebula.Finding) bool { return tried[f.Command+f.State] })
			return opennebula.Reconciled{Findings: append(done, rest...)}, nil
		}
		// A fence may take minutes. What is known of the other hosts is fresh now.
		slices.SortStableFunc(todo, func(a, b reconcile.Finding) int { return cmp.Compare(fences(a), fences(b)) })
		todo = todo[:min(len(todo), ordersPerPass)]
		recorded := r.record(ctx, todo)
		for _, f := range todo {
			if !r.isHere() {
				return opennebula.Reconciled{Findings: done}, rpc.Refuse("%s has just moved away from %s: repeat the command", r.service, r.server.Node)
			}
			tried[f.Command+f.State] = true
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
		r.applyGroups(ctx)
	}
	return opennebula.Reconciled{Findings: done}, nil
}

// isHere reports whether this node still runs the front-end.
func (r *repair) isHere() bool { return r.server.RunningFrontEnds()[r.service] == r.server.Node }

// fences returns 1 for an order to fence a host, and otherwise 0.
func fences(f reconcile.Finding) int {
	if f.Order == reconcile.OrderFence {
		return 1
	}
	return 0
}

// record adds orders to the history before they are executed, so that an operation is not retried while an earlier retry
// still runs, even after another failover. A fence has its own events.
func (r *repair) record(ctx context.Context, orders []reconcile.Finding) error {
	orders = slices.DeleteFunc(slices.Clone(orders), func(f reconcile.Finding) bool { return f.Order == reconcile.OrderFence })
	for _, event := range reconcile.Events(orders, r.service, r.server.Node, r.by) {
		if err := r.server.Commit(ctx, event); err != nil {
			return err
		}
	}
	return nil
}

// commands maps each order about a VM to its command.
var commands = map[reconcile.Order]vmstate.Command{
	reconcile.OrderResched: vmstate.Reschedule, reconcile.OrderResume: vmstate.Resume, reconcile.OrderRetry: vmstate.Retry,
	reconcile.OrderSuccess: vmstate.Succeed, reconcile.OrderFailure: vmstate.Fail, reconcile.OrderRecreate: vmstate.Recreate,
}

// run executes one order that is recorded in the history.
func (r *repair) run(ctx context.Context, f reconcile.Finding) error {
	if f.Order == reconcile.OrderFence {
		answer, err := r.server.Fencer.FenceHostNow(ctx, r.service, f.Host, r.say)
		if err == nil && answer.State != core.RequestDone {
			err = errors.New(strings.TrimSuffix(answer.Text, "."))
		}
		return err
	}
	r.cleanUpBackups(ctx, f)
	if f.Order == reconcile.OrderRetryJob {
		return r.client.RetryBackupJob(ctx, f.ObjectID)
	}
	if f.Order == reconcile.OrderRecoverFlow {
		return r.recoverFlow(ctx, f.ObjectID)
	}
	if err := r.checkNode(f.Node); err != nil {
		return err
	}
	if f.Order == reconcile.OrderEnable {
		if err := r.checkStillRunning(ctx, f.HostID); err != nil {
			return err
		}
		return r.client.SetHost(ctx, f.HostID, oned.EnableHost)
	}
	// I3: a deployment that hangs in ssh would continue when the host is back, and the VM would run there and on its new
	// host. If its driver fails now, the VM's state changes, and the command is not sent.
	if r.facts.IsOff(f.HostID) && f.Order != reconcile.OrderResched {
		if _, err := r.server.EndLogins(ctx, r.service, f.Host); err != nil {
			return err
		}
	}
	check := func() error { return r.checkNode(f.Node) }
	if err := r.executor().Run(ctx, cloud.Action{VM: f.VM, Command: commands[f.Order], Seen: r.facts.Details[f.VM], Check: check}); err != nil {
		return err
	}
	if len(f.SecurityGroups) > 0 {
		r.dueGroups = opennebula.SortedSet(slices.Concat(r.dueGroups, f.SecurityGroups))
	}
	return nil
}

// applyGroups applies the security groups of the VMs whose start or hotplug was finished without its driver. OpenNebula can do that
// only for all VMs of a group, so it is done once after all commands of a pass.
func (r *repair) applyGroups(ctx context.Context) {
	for _, group := range r.dueGroups {
		if err := r.client.ApplySecurityGroup(ctx, group); err != nil {
			r.server.Log.Warn("a repaired VM may lack the rules of its security group", "service", string(r.service),
				"command", fmt.Sprintf("onesecgroup commit %d", group), "err", err)
		}
	}
	r.dueGroups = nil
}

// flowTimeout limits a command for OneFlow.
const flowTimeout = 20 * time.Second

// recoverFlow runs OneFlow's own client, which knows where its server listens.
func (r *repair) recoverFlow(ctx context.Context, flow int) error {
	ctx, cancel := clock.WithTimeout(ctx, flowTimeout)
	defer cancel()
	code, output, err := r.server.ExecIn(r.service)(ctx, []string{"runuser", "-l", "oneadmin", "-c", fmt.Sprint("oneflow recover ", flow)})
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, core.Truncate(output, access.MaxHostName))
	}
	return err
}

// checkNode returns an error if a node has resumed its heartbeats, has booted or was lost since the last inspection.
func (r *repair) checkNode(name core.NodeName) error {
	was, is := r.facts.State.Nodes[name], r.server.Cluster.State().Nodes[name]
	if was.BootID != is.BootID || was.State != is.State {
		return cloud.ErrChanged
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
		return cloud.ErrChanged
	}
	return nil
}
