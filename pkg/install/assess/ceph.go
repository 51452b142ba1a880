package assess

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

const (
	// cephAttempts is the number of hosts that are tried, because some may lack the key.
	cephAttempts = 3
	// cephOutputBegins separates the output from what the login prints.
	cephOutputBegins = "keepone-ceph"
)

// surveyCeph enters for each host whether the pools of the datastores survive its loss. Any other machine that they
// need is an obstacle too.
func (a *assessment) surveyCeph(ctx context.Context, datastores []oned.CephDatastore) {
	if len(datastores) == 0 {
		for _, h := range a.hosts {
			h.ceph = CephUnused
		}
		a.Notes = append(a.Notes, "No datastore is on Ceph. The front-end needs Ceph, or a LUN with SCSI-3 persistent reservations, that all nodes can reach.")
		a.missed("whether there is shared storage for the front-end, and whether the storage of the VMs survives the loss of a host")
		return
	}
	isComplete := true
	var others []ceph.EssentialMachine
	for _, login := range distinctLogins(datastores) {
		survey, err := a.readSurvey(ctx, login, datastores)
		if err != nil {
			a.missed("whether Ceph survives the loss of a host: %v", err)
			isComplete = false
			continue
		}
		a.monitors = append(a.monitors, survey.Layout.Monitors...)
		var inspected []core.NodeSpec
		for _, h := range a.hosts {
			if h.failure == nil {
				h.cephStops = cmp.Or(h.cephStops, survey.Recovery(h.machine).Never)
				inspected = append(inspected, h.machine)
			}
		}
		others = append(others, survey.EssentialBesides(inspected)...)
	}
	var essential []ceph.EssentialMachine
	for _, h := range a.hosts {
		switch {
		case h.cephStops != "":
			h.ceph = CephStops
			essential = append(essential, ceph.EssentialMachine{Name: h.Name, Reason: h.cephStops})
		case isComplete && h.failure == nil:
			h.ceph = CephSurvives
		}
	}
	essential = append(essential, others...)
	var names []string
	for _, machine := range essential {
		if !slices.Contains(names, machine.Name) {
			names = append(names, machine.Name)
		}
	}
	if len(names) > 0 {
		a.Obstacles = slices.Insert(a.Obstacles, 0, fmt.Sprintf("Ceph would accept no writes without %s, so nothing could restart. Without %s, %s. %s",
			terminal.Names(names, "or"), essential[0].Name, essential[0].Reason, ceph.RedundancyAdvice))
	}
}

func distinctLogins(datastores []oned.CephDatastore) []oned.CephLogin {
	var logins []oned.CephLogin
	for _, d := range datastores {
		if !slices.Contains(logins, d.Login) {
			logins = append(logins, d.Login)
		}
	}
	return logins
}

// readSurvey returns Ceph's layout with the pools of the datastores that use a login.
func (a *assessment) readSurvey(ctx context.Context, login oned.CephLogin, datastores []oned.CephDatastore) (ceph.Survey, error) {
	layout, err := a.readLayoutOnAnyHost(ctx, login)
	if err != nil {
		return ceph.Survey{}, err
	}
	survey := ceph.Survey{Layout: layout}
	for _, d := range datastores {
		if d.Login != login {
			continue
		}
		for _, pool := range []string{d.Pool, cmp.Or(d.DataPool, d.Pool)} {
			if !slices.ContainsFunc(layout.Pools, func(p ceph.Pool) bool { return p.Name == pool }) {
				return ceph.Survey{}, fmt.Errorf("a datastore uses the pool %q, which Ceph does not list", pool)
			}
			survey.Uses = append(survey.Uses, ceph.Use{Pool: pool})
		}
	}
	return survey, nil
}

func (a *assessment) readLayoutOnAnyHost(ctx context.Context, login oned.CephLogin) (ceph.Layout, error) {
	failure := errors.New("no host responds")
	responding := slices.DeleteFunc(slices.Clone(a.hosts), func(h *host) bool { return h.failure != nil })
	for _, h := range responding[:min(len(responding), cephAttempts)] {
		layout, err := a.readLayout(ctx, h.Name, login)
		if err == nil {
			return layout, nil
		}
		failure = fmt.Errorf("on %s, %w", h.Name, err)
	}
	return ceph.Layout{}, failure
}

// readLayout runs `ceph` on a host, with the user of the datastore.
func (a *assessment) readLayout(ctx context.Context, host string, login oned.CephLogin) (ceph.Layout, error) {
	outputs := make([][]string, len(ceph.Questions))
	failures := make([]error, len(ceph.Questions))
	var queries sync.WaitGroup
	for i, question := range ceph.Questions {
		script := "echo " + cephOutputBegins + "; " + shell.Join(cephCommand(login, question.Command)...) + " || exit; echo"
		queries.Go(func() { outputs[i], failures[i] = a.reach(host).Script(ctx, script) })
	}
	queries.Wait()
	answers := map[string][]byte{}
	for i, question := range ceph.Questions {
		_, answer, _ := strings.Cut(strings.Join(outputs[i], "\n"), cephOutputBegins+"\n")
		switch {
		case failures[i] == nil:
			answers[question.Command] = []byte(answer)
		case !question.Optional:
			return ceph.Layout{}, fmt.Errorf("`ceph %s` fails for oneadmin: %w", question.Command, failures[i])
		}
	}
	return ceph.Parse(answers)
}

func cephCommand(login oned.CephLogin, command string) []string {
	return slices.Concat([]string{"ceph", "--connect-timeout", "5", "--format", "json"}, login.Options(), strings.Fields(command))
}
