package vmpower

import (
	"cmp"
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file serves `keepone vm start`. It only stores the request and waits for its result, so the start has the checks of every
// other restart (I3), and continues after a failover.

const (
	// maxRequestedVMs limits one command, and the row.
	maxRequestedVMs = 500
	maxHostName     = 255
)

func (s *Server) startVMs(ctx context.Context, c requests.Caller, ask opennebula.StartVMsRequest, send func(any) error) (opennebula.VMResults, error) {
	service, err := opennebula.ChooseFrontEnd(new(s.Cluster.State()), ask.Service)
	if err != nil {
		return opennebula.VMResults{}, rpc.Refuse("%v", err)
	}
	ask.Service = service
	ask.VMs = opennebula.SortedSet(ask.VMs)
	if len(ask.VMs) == 0 || len(ask.VMs) > maxRequestedVMs || len(ask.Host) > maxHostName {
		return opennebula.VMResults{}, rpc.Refuse("name 1 to %d VMs, and a host of up to %d bytes", maxRequestedVMs, maxHostName)
	}
	if err := s.decideCopies(ctx, c, ask); err != nil {
		return opennebula.VMResults{}, err
	}
	madeAt := map[int]core.Time{}
	err = s.CommitChange(ctx, func(state *core.State) (core.Command, error) { return s.addRequests(state, ask, c.Name, madeAt) })
	if err != nil {
		return opennebula.VMResults{}, err
	}
	return s.awaitStarts(ctx, service, madeAt, requests.NewProgress(ctx, send))
}

// decideCopies has the holder record the request's decision about the copies, if it has one.
func (s *Server) decideCopies(ctx context.Context, c requests.Caller, ask opennebula.StartVMsRequest) error {
	switch why := s.whyNoStart(new(s.Cluster.State()), ask.Service); {
	case ask.Copy == "":
		return nil
	case ask.Copy != opennebula.UseCopy && ask.Copy != opennebula.DropCopy:
		return rpc.Refuse("the decision about the copy must be %q or %q", opennebula.UseCopy, opennebula.DropCopy)
	case why != "":
		return rpc.Refuse("no VM is started: %s", why)
	}
	_, err := requests.Ask[struct{}](ctx, s.Server, c, s.RunningFrontEnds()[ask.Service], workDecideCopies, ask, func(string) {})
	return err
}

// whyNoStart returns why the holder would not carry out a request now, or "".
func (s *Server) whyNoStart(state *core.State, service core.ServiceName) string {
	_, restarts := opennebula.Restarts(state, service)
	switch {
	case state.Level < core.LevelSafeDefaults:
		return core.ErrLevel.Error()
	case !restarts:
		return `restart_by = "hook" leaves the VMs to OpenNebula`
	case state.Maintenance.On:
		return "maintenance mode is on. Run `keepone maintenance off` first"
	case state.Services[service].TurnedBack.Pending():
		return fmt.Sprintf("the older database has not been compared with the hosts yet. See `keepone opennebula reconcile %s`", service)
	case s.RunningFrontEnds()[service] == "":
		return fmt.Sprintf("%s is not running. See `keepone status`", service)
	}
	return ""
}

// addRequests returns the command that stores the requests, and enters the time of each into madeAt. An open request for the same
// start is shared.
func (s *Server) addRequests(state *core.State, ask opennebula.StartVMsRequest, by string, madeAt map[int]core.Time) (core.Command, error) {
	if why := s.whyNoStart(state, ask.Service); why != "" {
		return nil, rpc.Refuse("no VM is started: %s", why)
	}
	now := s.RestartCluster().Now()
	open := opennebula.OpenStartRequests(state, ask.Service, now)
	row, _ := opennebula.StartRequests.Get(state, string(ask.Service))
	all := map[int]opennebula.StartRequest{}
	for vm, request := range row.Value {
		if now.Sub(request.At) <= opennebula.StartRequestTimeout { // its caller may not have read the result yet
			all[vm] = request
		}
	}
	for _, vm := range ask.VMs {
		earlier, isOpen := open[vm]
		if isOpen && earlier.Host != ask.Host {
			return nil, rpc.Refuse("%s has just asked to start VM %d on %s: wait for that", earlier.By, vm, cmp.Or(earlier.Host, "any host"))
		}
		if !isOpen {
			all[vm] = opennebula.StartRequest{Host: ask.Host, By: by, At: now}
		}
		madeAt[vm] = all[vm].At
	}
	return opennebula.PutOfService(state, opennebula.StartRequests, ask.Service, all, false)
}

// awaitStarts returns when each request has a result, or has expired.
func (s *Server) awaitStarts(ctx context.Context, service core.ServiceName, madeAt map[int]core.Time, progress *requests.Progress) (opennebula.VMResults, error) {
	var results []opennebula.VMResult
	began, said := clock.Now(ctx), 0
	for {
		state, changed := s.Cluster.Watch()
		row, _ := opennebula.StartRequests.Get(&state, string(service))
		left := opennebula.StartRequestTimeout - clock.Since(ctx, began)
		for vm, at := range madeAt {
			request := row.Value[vm]
			if request.At >= at && request.Result != nil {
				results = append(results, resultOf(vm, *request.Result))
				delete(madeAt, vm)
			} else if left <= 0 {
				reason := fmt.Sprintf("it does not run after %s. See `keepone vm show %d`", terminal.Duration(opennebula.StartRequestTimeout.Seconds()), vm)
				results = append(results, resultOf(vm, opennebula.StartResult{Refusal: reason}))
				delete(madeAt, vm)
			}
		}
		if len(madeAt) == 0 {
			return opennebula.NewVMResults(service, results), nil
		}
		if len(madeAt) != said {
			said = len(madeAt)
			progress.Say("starting " + phrase.Count(said, "VM"))
		}
		if _, err := clock.Wait(ctx, left, changed); err != nil {
			return opennebula.VMResults{}, fmt.Errorf("keepone continues to start the VMs: %w", err)
		}
	}
}

func resultOf(vm int, stored opennebula.StartResult) opennebula.VMResult {
	result := opennebula.VMResult{ID: vm, Name: stored.Name, Result: opennebula.VMRefused, Host: stored.RunsOn, Reason: stored.Refusal}
	switch {
	case stored.Started:
		result.Result = opennebula.VMStarted
	case stored.RunsOn != "":
		result.Result = opennebula.VMAlreadyRunning
	}
	return result
}
