package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file enables a host in OpenNebula again that a drain has disabled.

const (
	// loginWait is how long a node that has booted may need to start sshd and libvirt, and loginEvery is between two tests.
	loginWait  = 2 * time.Minute
	loginEvery = 2 * time.Second
	// enableTimeout limits the holder's work, which continues after the undrain has returned at vmsTimeout.
	enableTimeout = loginWait + time.Minute
	// offlinePause lets OpenNebula finish stopping a host's monitoring agent, which would otherwise stop the new one.
	offlinePause = time.Second
)

// enableHost makes every front-end enable a node that a drain has disabled. It returns a message for the operator, and
// whether the work is complete.
func (s *Server) enableHost(ctx context.Context, c requests.Caller, node core.NodeName) (text string, done bool) {
	ctx, cancel := clock.WithTimeout(ctx, vmsTimeout)
	defer cancel()
	var texts []string
	done = true
	for service, holder := range s.RunningFrontEnds() {
		waitsFor := ""
		text, err := requests.Ask[string](ctx, s.Server, c, holder, workEnableHost, vmOrder{Service: service, Node: node}, func(line string) { waitsFor = line })
		switch {
		case err == nil:
		case rpc.IsRefused(err):
			text = err.Error()
		default:
			text = cmp.Or(waitsFor, fmt.Sprintf("%s has not responded: if `onehost list` shows %s as disabled or offline, repeat `keepone undrain %[2]s`", service, node))
		}
		done = done && err == nil
		if text != "" {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, "; "), done
}

// returnHost is opennebula.MethodReturnHost.
func (s *Server) returnHost(ctx context.Context, c requests.Caller, node core.NodeName, _ func(any) error) (struct{}, error) {
	if s.Cluster.State().Nodes[node].Standby {
		return struct{}{}, nil
	}
	if text, done := s.enableHost(ctx, c, node); !done {
		return struct{}{}, rpc.Refuse("%s", text)
	}
	return struct{}{}, nil
}

// enableHostHere removes the drain's mark last, so that a repeated undrain completes an interrupted one.
func (s *Server) enableHostHere(ctx context.Context, _ string, order vmOrder, say func(string)) (string, error) {
	ctx, cancel := clock.WithTimeout(ctx, enableTimeout)
	defer cancel()
	key := evacuationKey{order.Service, order.Node}
	if !s.undrains.begin(key, cancel) {
		return "", rpc.Refuse("%s", waitsForLogin(order.Node))
	}
	defer s.undrains.end(key)
	client, err := s.Client(order.Service)
	if err != nil {
		return "", err
	}
	host, known, err := s.HostOf(ctx, client, order.Service, order.Node)
	if err != nil || !known {
		return "", err
	}
	drained, err := client.DrainedHosts(ctx)
	if err != nil || !drained[host.ID] {
		return "", err
	}
	if host.State != oned.HostDisabled && host.State != oned.HostOffline { // offline: an earlier undrain was interrupted
		return "", client.MarkDrained(ctx, host.ID, false)
	}
	if err := stayHere(ctx, client, host.ID); err != nil {
		return "", err
	}
	if err := s.resetMonitoring(ctx, client, host, order, say); err != nil {
		return "", err
	}
	if err := client.SetHost(ctx, host.ID, oned.EnableHost); err != nil {
		return "", err
	}
	return "OpenNebula uses it as a host again", client.MarkDrained(ctx, host.ID, false)
}

func waitsForLogin(node core.NodeName) string {
	return fmt.Sprintf("keepone enables %s in OpenNebula as soon as the front-end can log in there. If `onehost list` still shows it as disabled after %.0f minutes, "+
		"repair its sshd or libvirt and repeat `keepone undrain %[1]s`", node, loginWait.Minutes())
}

// resetMonitoring sets a host offline if OpenNebula has had no data from it since its last boot. OpenNebula then starts
// the host's monitoring agent when the host is enabled, and not only minutes later.
func (s *Server) resetMonitoring(ctx context.Context, client *oned.Client, host oned.Host, order vmOrder, say func(string)) error {
	booted := s.Cluster.State().Machines[order.Node].Booted
	if booted == 0 {
		return nil
	}
	heard, err := client.HostsHeard(ctx)
	if err != nil {
		return err
	}
	if clock.Since(ctx, heard[host.ID]) < s.Cluster.Now().Sub(booted) {
		return nil
	}
	if err := s.awaitLogin(ctx, host.Name, order, say); err != nil {
		return err
	}
	// A rollback, or an undrain by another holder, may have removed the mark during the wait. Without the mark nothing
	// would enable the host after an interruption.
	drained, err := client.DrainedHosts(ctx)
	if err != nil {
		return err
	}
	if !drained[host.ID] {
		return rpc.Refuse("%s was changed in OpenNebula meanwhile, so keepone leaves that host as it is. `onehost list` shows its state", order.Node)
	}
	if err := client.SetHost(ctx, host.ID, oned.OfflineHost); err != nil {
		return err
	}
	return clock.Pause(ctx, offlinePause)
}

// awaitLogin waits until the front-end can log in to a host. OpenNebula tries once to start the agent, and after a failure
// the host is in state ERROR for minutes.
func (s *Server) awaitLogin(ctx context.Context, host string, order vmOrder, say func(string)) error {
	for began := clock.Now(ctx); ; {
		err := s.ReachLibvirt(ctx, order.Service, host)
		if err == nil || errors.Is(err, libvirt.ErrNone) {
			return nil
		}
		if clock.Since(ctx, began) >= loginWait {
			s.Log.Warn("a host stays disabled in OpenNebula after its undrain", "host", host, "err", err)
			return rpc.Refuse("%s stays disabled in OpenNebula: %v. After the repair, repeat `keepone undrain %[1]s`", order.Node, err)
		}
		say(waitsForLogin(order.Node))
		if err := clock.Pause(ctx, loginEvery); err != nil {
			return err
		}
	}
}

// stayHere cancels the migrations that an interrupted drain has requested. Otherwise the scheduler would still migrate VMs
// from the host after the undrain.
func stayHere(ctx context.Context, client *oned.Client, host int) error {
	vms, err := client.VMs(ctx)
	if err != nil {
		return err
	}
	for _, vm := range vms {
		isRunning := vm.State == oned.StateActive && vm.LCM == oned.LCMRunning
		if vm.HostID == host && isRunning && vm.Resched {
			if err := client.Act(ctx, vm.ID, "unresched"); err != nil {
				return err
			}
		}
	}
	return nil
}

// undrains contains the hosts that this node is enabling now. The zero value is ready for use.
type undrains struct {
	mu      sync.Mutex
	running map[evacuationKey]context.CancelFunc
}

// begin returns false if the host is being enabled already.
func (u *undrains) begin(key evacuationKey, cancel context.CancelFunc) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.running[key] != nil {
		return false
	}
	if u.running == nil {
		u.running = map[evacuationKey]context.CancelFunc{}
	}
	u.running[key] = cancel
	return true
}

func (u *undrains) end(key evacuationKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.running, key)
}

// cancel stops the work for a host, because the node is being drained again.
func (u *undrains) cancel(key evacuationKey) {
	u.mu.Lock()
	cancel := u.running[key]
	u.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}
