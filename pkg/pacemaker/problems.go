package pacemaker

import (
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/status"
)

const controllerAgent = "ocf:keepone:controller"

// problems returns what is wrong with Pacemaker, as the node by sees it. maintenance says whether keepone's
// maintenance mode is on, which also sets Pacemaker's.
func (p *Cluster) problems(by string, maintenance bool) []status.Finding {
	list := p.daemonProblems(by)
	isKnown := p.Age >= 0
	if isKnown {
		list = append(list, p.configurationProblems(maintenance)...)
	}
	for i := range list {
		list[i].Subject = status.Subject{Kind: status.SubjectPacemaker}
	}
	if isKnown {
		list = append(list, p.resourceProblems()...)
	}
	return list
}

// daemonProblems reports a corosync or Pacemaker that does not work on the node by.
func (p *Cluster) daemonProblems(by string) []status.Finding {
	var list []status.Finding
	switch {
	case p.CorosyncQuorate == nil:
		list = append(list, status.Finding{
			Kind:  kindPacemaker,
			Title: status.Fact("corosync on %s does not respond, so its quorum is not known", by),
			Steps: []string{"on " + by + ": `systemctl status corosync`, `corosync-quorumtool -s`"},
		})
	case !*p.CorosyncQuorate:
		list = append(list, status.Finding{
			Kind: status.KindQuorum, Rank: status.RankNodeLost,
			Title:  status.Fact("corosync on %s has no quorum", by),
			Effect: "Pacemaker starts nothing there. With no-quorum-policy=stop it also stops the services",
			Steps:  []string{"power on the missing nodes, or repair their links"},
		})
	}
	if p.Age < 0 || p.Problem != "" {
		list = append(list, status.Finding{
			Kind:  kindPacemaker,
			Title: status.Fact("Pacemaker on %s does not respond", by),
			Cause: p.Problem,
			Steps: []string{"on " + by + ": `systemctl status pacemaker`, `crm_mon -1`"},
		})
	}
	if p.Age >= 0 && p.DC == "" {
		list = append(list, status.Finding{
			Kind:   kindPacemaker,
			Title:  status.Fact("Pacemaker has no DC"),
			Effect: "Nothing is started or moved",
			Wait:   true,
			Steps:  []string{"wait a few seconds for an election, then run `keepone status` again"},
		})
	}
	return list
}

// configurationProblems reports properties and missing resources that prevent a failover.
func (p *Cluster) configurationProblems(maintenance bool) []status.Finding {
	const showsOthers = "`keepone pacemaker setup --check` shows other differences"
	var list []status.Finding
	if p.MaintenanceMode {
		command := "`pcs property set maintenance-mode=false`"
		if maintenance {
			command = "`keepone maintenance off`, which turns off Pacemaker's maintenance mode too"
		}
		list = append(list, status.Finding{
			Kind:   kindMaintenance,
			Title:  status.Fact("Pacemaker is in maintenance-mode"),
			Effect: "Nothing is started, stopped or monitored",
			Steps:  []string{"when the work is done: " + command},
		})
	}
	if !p.StonithEnabled {
		list = append(list, status.Finding{
			Kind:   kindStonith,
			Title:  status.Fact("stonith-enabled is false"),
			Effect: "Pacemaker would start a service again before the lost node is fenced. keepone refuses that start",
			Steps:  []string{"`pcs property set stonith-enabled=true`. " + showsOthers},
		})
	}
	for _, agent := range []string{controllerAgent, "stonith:fence_keepone"} {
		if !slices.ContainsFunc(p.Resources, func(r Resource) bool { return r.Agent == agent }) {
			list = append(list, status.Finding{
				Kind: status.KindSetup, Rank: status.RankNodeLost,
				Title: status.Fact("Pacemaker has no resource for %s", agent),
				Steps: []string{"`keepone pacemaker setup` prints the command that adds it. " + showsOthers},
			})
		}
	}
	return list
}

func (p *Cluster) resourceProblems() []status.Finding {
	var list []status.Finding
	var disabled []string // already reported
	for _, r := range p.Resources {
		list = append(list, p.stateProblems(r)...)
		if r.Disabled != "" && !slices.Contains(disabled, r.Disabled) {
			disabled = append(disabled, r.Disabled)
			list = append(list, disabledProblem(r))
		}
	}
	for _, b := range p.Bans {
		list = append(list, status.Finding{
			Kind: kindBan, Subject: aboutResource(b.Resource),
			Title: status.It("can't run on %s", b.Node),
			Cause: "a command such as `pcs resource move` or `ban` has left a constraint",
			Steps: []string{"if you don't need the constraint: `pcs resource clear " + b.Resource + "`"},
		})
	}
	return list
}

// stateProblems reports a resource that is blocked, has failed, or is not managed.
func (p *Cluster) stateProblems(r Resource) []status.Finding {
	nodes := strings.Join(r.Nodes, ", ")
	switch {
	case r.Blocked:
		return []status.Finding{{
			Kind: kindFailed, Subject: aboutResource(r.ID),
			Title: status.It("is blocked"),
			Cause: "Pacemaker could not stop it",
			Steps: []string{"find out why on " + terminal.Dash(nodes), "Then: `pcs resource cleanup " + r.ID + "`"},
		}}
	case r.Failed:
		return []status.Finding{{
			Kind: kindFailed, Subject: aboutResource(r.ID),
			Title: status.It("failed on %s", nodes),
			Wait:  true,
			Steps: []string{"wait: Pacemaker tries again. `crm_mon -1rf` shows the reason"},
		}}
	case !r.Managed && !p.MaintenanceMode:
		return []status.Finding{{
			Kind: kindUnmanaged, Subject: aboutResource(r.ID),
			Title: status.Fact("Pacemaker does not manage it"),
			Steps: []string{"when the work is done: `pcs resource manage " + r.ID + "`"},
		}}
	}
	return nil
}

func disabledProblem(r Resource) status.Finding {
	f := status.Finding{
		Kind: kindDisabled, Subject: aboutResource(r.Disabled),
		Title: status.It("is disabled in Pacemaker, so it does not start"),
		Steps: []string{"when the work is done: `pcs resource enable " + r.Disabled + "`"},
	}
	if r.Agent == controllerAgent {
		f.Title = status.It("is disabled in Pacemaker")
		f.Effect = "Running services continue, but can't move to another node"
	}
	return f
}

func aboutResource(id string) status.Subject {
	return status.Subject{Kind: status.SubjectResource, Name: id}
}
