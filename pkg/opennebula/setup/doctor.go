package setup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file checks that a VM could start on each host: OpenNebula monitors it, and the front-end can log in there.

// workCheckUsable is the work of a holder for `keepone doctor`.
const workCheckUsable = "opennebula-check-usable"

const (
	// loginsAtOnce is how many logins are tested at the same time. Each takes up to libvirt.Limit.
	loginsAtOnce = 32
	// usableTimeout limits the whole check. `keepone doctor` waits for it.
	usableTimeout = libvirt.Limit + 5*time.Second
	// maxLoginError limits the text of ssh or virsh in a check.
	maxLoginError = 200
)

// usableHosts is the result of checkUsable.
type usableHosts struct {
	Checks    []api.Check
	Unchecked []string // hosts that are not monitored, and need not be yet
	// StorageFence contains additional lines for `keepone doctor`.
	StorageFence []api.Check `json:",omitempty"`
}

// checkUsable returns a check of the monitoring and a check of the login for each host of a front-end on this node.
func (s *Server) checkUsable(ctx context.Context, service core.ServiceName) (usableHosts, error) {
	ctx, cancel := clock.WithTimeout(ctx, usableTimeout)
	defer cancel()
	var result usableHosts
	hosts, err := s.readMonitoring(ctx, service)
	if err != nil || len(hosts) == 0 {
		return result, err
	}
	logins, err := s.checkLogins(ctx, service, hosts)
	if err != nil {
		return result, err
	}
	for _, host := range hosts {
		check := checkMonitoring(service, host, s.monitoring.hasLasted(service, host.ID, clock.Now(ctx)))
		result.Checks = append(result.Checks, check)
		if check.OK && host.fault != "" {
			result.Unchecked = append(result.Unchecked, host.Name)
		}
	}
	result.Checks = append(result.Checks, logins...)
	return result, nil
}

func checkMonitoring(service core.ServiceName, host hostMonitoring, hasLasted bool) api.Check {
	check := api.Check{What: "monitoring " + host.Name, OK: true}
	switch {
	case host.fault == "":
		check.Text = "OpenNebula monitors it"
	case host.exempt != "":
		check.Text = "not checked, because " + host.exempt
	case host.State == oned.HostInit && !hasLasted:
		check.Text = "OpenNebula is starting to monitor it. Repeat the check in two minutes"
	default:
		check.OK = false
		check.Problem = status.CardID(opennebula.KindMonitoring, service)
		check.Text = fmt.Sprintf("OpenNebula does not monitor %s, which %s. %s", host.Name, host.fault, terminal.Capitalize(opennebula.MonitoringAdvice(host.Name)))
	}
	return check
}

// checkLogins lists the VMs of each host from the front-end, as the restart does before it chooses that host.
func (s *Server) checkLogins(ctx context.Context, service core.ServiceName, hosts []hostMonitoring) ([]api.Check, error) {
	client, err := s.Client(service)
	if err != nil {
		return nil, err
	}
	offers, err := client.Offers(ctx)
	if err != nil {
		return nil, err
	}
	due := slices.DeleteFunc(slices.Clone(hosts), func(host hostMonitoring) bool {
		usesLibvirt := slices.ContainsFunc(offers, func(o oned.Offer) bool { return o.ID == host.ID && o.HasLibvirt() })
		return !usesLibvirt || host.exempt == noHeartbeats || host.State == oned.HostOffline
	})
	checks := make([]api.Check, len(due))
	for first := 0; first < len(due); first += loginsAtOnce {
		var logins clock.Group
		for i := first; i < min(first+loginsAtOnce, len(due)); i++ {
			logins.Go(ctx, func(ctx context.Context) { checks[i] = s.checkLogin(ctx, service, due[i]) })
		}
		logins.Wait()
	}
	return checks, nil
}

func (s *Server) checkLogin(ctx context.Context, service core.ServiceName, host hostMonitoring) api.Check {
	check := api.Check{What: "login " + host.Name}
	if ctx.Err() != nil {
		check.Text = "not tested, because the logins to other hosts took too long. Repair those first"
		return check
	}
	err := s.ReachLibvirt(ctx, service, host.Name)
	switch {
	case err == nil:
		check.OK, check.Text = true, "the front-end can log in and reach libvirt"
	case ssh.IsRefusal(err): // unlike a host that does not respond, that has nothing to do with its boot or its maintenance
		fault := logins.Fault{From: logins.FrontEnd, To: host.Name, Cause: ssh.RefusalIn(err)}
		check.Text = fmt.Sprintf("no VM can start on %s, because %s. %s", host.Name, fault.Text(), fault.Advice())
	case host.exempt != "":
		check.OK, check.Text = true, "not checked, because "+host.exempt
	default:
		check.Text = fmt.Sprintf("no VM can start on %s, because the front-end can't reach libvirt there: %s. As oneadmin in the container, try `ssh %[1]s virsh -c qemu:///system list`",
			host.Name, core.Truncate(err.Error(), maxLoginError))
	}
	return check
}

func (s *Server) checkUsableHere(ctx context.Context, _ string, service core.ServiceName, _ func(string)) (usableHosts, error) {
	var ofFence []api.Check
	join := clock.Go(ctx, func(ctx context.Context) { ofFence, _ = s.checkStorageFence(ctx, service) })
	result, err := s.checkUsable(ctx, service)
	join()
	result.StorageFence = ofFence
	return result, err
}

// doctor returns the lines of `keepone doctor` about the hosts of each front-end that runs and has been set up, and
// about the bridges of all front-ends.
func (s *Server) doctor(ctx context.Context) []api.Check {
	ctx, cancel := clock.WithTimeout(ctx, usableTimeout+2*time.Second)
	defer cancel()
	state, holders := s.Cluster.State(), s.RunningFrontEnds()
	var all, ofBridges []api.Check
	join := clock.Go(ctx, func(ctx context.Context) { ofBridges = s.doctorBridges(ctx) })
	for _, service := range state.ServiceNames() {
		_, isSetUp := opennebula.Setups.Get(&state, string(service))
		if !isSetUp || holders[service] == "" {
			continue
		}
		result, err := requests.Ask[usableHosts](ctx, s.Server, requests.Caller{Name: "keepone doctor"}, holders[service], workCheckUsable, service, func(string) {})
		all = append(all, summarizeUsable(service, result, err)...)
		all = append(all, result.StorageFence...)
	}
	join()
	return append(all, ofBridges...)
}

// summarizeUsable returns the checks that have failed, or one line if none has. A cloud may have hundreds of hosts.
func summarizeUsable(service core.ServiceName, result usableHosts, err error) []api.Check {
	what := "hosts of " + string(service)
	if err != nil {
		return []api.Check{{What: what, Text: fmt.Sprintf("they can't be checked: %v. `keepone opennebula setup %s --check` tries again", err, service)}}
	}
	var failed []api.Check
	for _, check := range result.Checks {
		if !check.OK {
			check.What = what
			failed = append(failed, check)
		}
	}
	if len(failed) > 0 || len(result.Checks) == 0 {
		return failed
	}
	text := "OpenNebula monitors each host that is in use, and the front-end can log in there"
	if len(result.Unchecked) > 0 {
		text += ". Not checked, because they are out of use or starting: " + terminal.Names(result.Unchecked, "and")
	}
	return []api.Check{{What: what, OK: true, Text: text}}
}
