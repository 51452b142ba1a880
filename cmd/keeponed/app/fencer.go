package app

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// newExecutor connects the execution of fences with this daemon.
func (a *App) newExecutor() *fence.Executor {
	return fence.NewExecutor(fence.ExecutorConfig{
		Self: a.file.Name, Replica: a.replica, BMCs: a.bmcs, Storage: a.checks.ceph, Costs: a.costs, PowerOn: a.power.OnLater, Log: a.log,
		Current: a.current,
	})
}

func (a *App) openBMC(_ core.NodeName, spec core.BMCSpec) (fence.Handle, error) {
	return fence.OpenPinned(spec, a.id.Unseal, &a.checks.pins)
}

// checkNewBMC tests the BMC of a node that wants to join, see fence.CheckNew. It returns the settings
// that work. machine is the system UUID of that node.
func (a *App) checkNewBMC(ctx context.Context, node core.NodeSpec, machine string) (core.BMCSpec, error) {
	machines, state := map[core.NodeName]string{}, a.replica.State()
	for _, name := range state.NodeNames() {
		machines = a.checks.machines.Machines(ctx, name)
	}
	machines[node.Name] = machine
	bmc, err := newBMC(ctx, node, *node.BMC, machines)
	if errors.Is(err, ipmi.ErrCipher) {
		const older = 3 // of BMCs that do not have suite 17
		bmc = *node.BMC
		bmc.CipherSuite = older
		return newBMC(ctx, node, bmc, machines)
	}
	return bmc, err
}

// newBMC returns the settings with the GUID, if that identifies the node.
func newBMC(ctx context.Context, node core.NodeSpec, spec core.BMCSpec, machines map[core.NodeName]string) (core.BMCSpec, error) {
	plain := func(password string) (string, error) { return password, nil }
	bmc, err := fence.Open(spec, plain)
	if err != nil {
		return spec, err
	}
	defer bmc.Close()
	spec.GUID, err = fence.CheckNew(ctx, bmc, node, machines)
	return spec, err
}

// costs returns what Ceph would lose if the node were powered off now. A missing response does not stop the power-off
// here: operators, Pacemaker and fencing policies keep their say, and core.Gate has required a response for all others.
func (a *App) costs(ctx context.Context, node core.NodeName) string {
	state := a.replica.State()
	why, err := a.checks.ceph.PowerOffCost(ctx, state.Spec.Machine(node), a.offers.DataInCeph(&state))
	if err != nil {
		a.log.Info("query Ceph for the effect of a power-off", "node", string(node), "err", err)
	}
	return why
}

// saveFencing saves what fence_keepone needs if this daemon is dead and no leader responds.
func (a *App) saveFencing(state core.State) error {
	text, err := fence.SettingsOf(state).Encode()
	if err == nil {
		err = atomicfile.Write(filepath.Join(a.file.DataDir, fence.SettingsFile), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save fencing settings: %w", err)
	}
	return nil
}
