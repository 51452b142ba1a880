package vmpower

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file connects package vmfiles with the daemon. Each reading of the protection finds the VMs that need a copy.

// fileKeepers contains a keeper for each front-end that runs on this node.
type fileKeepers struct {
	mu  sync.Mutex
	all map[core.ServiceName]runKeeper
}

// runKeeper is the keeper for one run of a front-end, because the volume may be rolled back between two runs.
type runKeeper struct {
	*vmfiles.Keeper
	epoch core.Epoch
}

func (s *Server) filesClient(service core.ServiceName) vmfiles.Client {
	return vmfiles.Client{
		Run: func(ctx context.Context, argv []string, in io.Reader) (int, string, error) {
			return s.FrontEnds.Run(ctx, service, oned.User{}, argv, in)
		},
		Settings: func() vmfiles.Settings { return vmfiles.SettingsOf(new(s.Cluster.State()), service) },
	}
}

// workDecideCopies is the work of a holder that carries out StartVMsRequest.Copy.
const workDecideCopies = "opennebula-decide-copies"

// decideTimeout covers a round of renewals, which a decision waits for.
const decideTimeout = time.Minute

func (s *Server) decideCopiesHere(ctx context.Context, by string, ask opennebula.StartVMsRequest, _ func(string)) (struct{}, error) {
	ctx, cancel := clock.WithTimeout(ctx, decideTimeout)
	defer cancel()
	decide := s.filesClient(ask.Service).Trust
	if ask.Copy == opennebula.DropCopy {
		decide = s.filesClient(ask.Service).Drop
	}
	if err := decide(ctx, ask.VMs); err != nil {
		return struct{}{}, rpc.Refuse("no VM is started: %v", err)
	}
	s.Log.Info("an operator has decided about the copied state of VMs", "service", string(ask.Service), "vms", ask.VMs, "copy", string(ask.Copy), "by", by)
	return struct{}{}, nil
}

func (s *Server) fileKeeper(state *core.State, service core.ServiceName) *vmfiles.Keeper {
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	epoch := state.Services[service].Epoch
	if keeper, has := s.files.all[service]; has && keeper.epoch == epoch {
		return keeper.Keeper
	}
	if s.files.all == nil {
		s.files.all = map[core.ServiceName]runKeeper{}
	}
	s.files.all[service] = runKeeper{&vmfiles.Keeper{Client: s.filesClient(service)}, epoch}
	return s.files.all[service].Keeper
}

// trackFiles passes the VMs of a reading to the keeper, and reports whether the copies may have changed.
func (s *Server) trackFiles(ctx context.Context, in *protection.Input) bool {
	hosts := map[int]protection.Host{}
	for _, h := range in.Forecast.Hosts {
		hosts[h.ID] = h
	}
	var vms []oned.VM
	needsKey := false
	for _, vm := range in.Forecast.VMs {
		hasHost := vm.State == oned.StateActive || vm.State == oned.StatePoweroff || vm.State == oned.StateSuspended
		if files := vmstate.FilesToCopy(*vm.Details, hosts[vm.HostID].Offer); hasHost && !vm.NoRestart && files != (vmstate.HostFiles{}) {
			vms = append(vms, vm.VM)
			needsKey = needsKey || files.TPM
		}
	}
	if needsKey {
		// Without the key the copy fails, and that is reported.
		_ = s.CommitChange(ctx, func(state *core.State) (core.Command, error) { return vmfiles.CreateKey(state, in.Service) })
	}
	keeper := s.fileKeeper(&in.Snapshot.State, in.Service)
	hasCopied := keeper.Track(ctx, vms, func(host int) bool { return hosts[host].Machine.State == hoststate.Up })
	in.CopyFailures = keeper.Failures()
	return hasCopied
}

// keepFilesCurrent renews the copies of the front-ends on this node, until ctx is canceled.
func (s *Server) keepFilesCurrent(ctx context.Context) {
	for pause := vmfiles.RenewEvery; clock.Pause(ctx, pause) == nil; {
		began := clock.Now(ctx)
		state := s.Cluster.State()
		for service, holder := range s.RunningFrontEnds() {
			_, restarts := opennebula.Restarts(&state, service)
			if holder == s.Node && restarts && !opennebula.IsRestarting(&state, service, s.Cluster.Now()) {
				s.renewFiles(ctx, &state, service)
			}
		}
		pause = max(vmfiles.RenewEvery, access.RestFactor*clock.Since(ctx, began))
	}
}

func (s *Server) renewFiles(ctx context.Context, state *core.State, service core.ServiceName) {
	client, err := s.Client(service)
	if err != nil {
		return
	}
	view := s.OwnView(*state)
	isSilent := func(host string) bool {
		machine, _ := state.Spec.MachineOf(host)
		return view.Nodes[machine].Live != core.LiveOnline && view.Hosts[machine].Live != core.LiveOnline
	}
	ctx, cancel := clock.WithTimeout(ctx, opennebula.ProtectionTimeout)
	defer cancel()
	_ = s.fileKeeper(state, service).Renew(ctx, client, isSilent) // the probes report a front-end that does not respond
}
