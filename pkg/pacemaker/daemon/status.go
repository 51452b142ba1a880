package daemon

import (
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

// addStatus adds the parts of Pacemaker's status that concern keepone.
func addStatus(f *pacemaker.Facts, s crm.Status, fileSystems []string) {
	f.DC = s.DC
	f.Maintenance = s.Options.MaintenanceMode
	f.Stonith = s.Options.StonithEnabled
	for _, n := range s.Nodes {
		f.Nodes = append(f.Nodes, pacemaker.NodeFacts{
			Name: n.Name, Online: n.Online, Standby: n.Standby, Maintenance: n.Maintenance, Unclean: n.Unclean, Pending: n.Pending,
		})
	}
	ours := addResources(f, s, fileSystems)
	for _, b := range s.Bans {
		if ours[b.Resource] && strings.HasPrefix(b.ID, crm.BanPrefix) {
			f.Bans = append(f.Bans, pacemaker.BanFacts{Resource: b.Resource, Node: b.Node})
		}
	}
	for _, e := range s.Fencing {
		// After `stonith_admin --confirm` a fence stays pending in the history although the node is
		// no longer unclean.
		if n := s.Node(e.Target); e.Status == "pending" && n != nil && n.Unclean {
			f.Fencing = append(f.Fencing, e.Target)
		}
	}
}

// addResources adds keepone's resources, and returns their names with those of their groups and
// clones. It leaves out instances of a clone that run on no node, unless an operator disabled them.
func addResources(f *pacemaker.Facts, s crm.Status, fileSystems []string) (ours map[string]bool) {
	ours = map[string]bool{}
	for _, r := range s.Resources {
		fileSystem := slices.Contains(fileSystems, r.ID)
		if !fileSystem && !strings.HasPrefix(r.Agent, "ocf:keepone:") && r.Agent != "stonith:fence_keepone" {
			continue
		}
		for _, id := range slices.Concat(r.Parents, []string{r.ID}) {
			ours[id] = true
		}
		shown := pacemaker.ResourceFacts{
			ID: r.ID, Agent: r.Agent, Role: r.Role, Nodes: r.Nodes, Managed: r.Managed, Failed: r.Failed, Blocked: r.Blocked, Disabled: disabled(r),
		}
		isStoppedInstance := len(r.Nodes) == 0 && len(r.Parents) > 0 && !r.Failed
		isAlwaysShown := fileSystem || strings.HasPrefix(r.Agent, "ocf:keepone:container")
		idle := isStoppedInstance && !isAlwaysShown
		listed := func(other pacemaker.ResourceFacts) bool { return other.ID == r.ID }
		isFirstDisabled := shown.Disabled != "" && !slices.ContainsFunc(f.Resources, listed)
		if !idle || isFirstDisabled {
			f.Resources = append(f.Resources, shown)
		}
	}
	return ours
}

// disabled returns what an operator disabled: the resource, or the group or clone that it is in.
func disabled(r crm.Resource) string {
	if !r.IsDisabled() {
		return ""
	}
	return slices.Concat(r.Parents, []string{r.ID})[0]
}

// resourcesOf returns the resources that a service has in either style.
func resourcesOf(service core.ServiceName) []string {
	return []string{setup.Volume(service), setup.FileSystem(service), setup.Container(service)}
}

// isDisabled reports whether an operator has stopped a service in Pacemaker. keepone's State does not show that.
func isDisabled(s crm.Status, service core.ServiceName) bool {
	return slices.ContainsFunc(s.Resources, func(r crm.Resource) bool {
		return slices.Contains(resourcesOf(service), r.ID) && disabled(r) != ""
	})
}

// online returns the other members that are online.
func online(state core.State, self core.NodeName) []core.NodeName {
	return slices.DeleteFunc(state.NodeNames(), func(name core.NodeName) bool {
		return name == self || state.Nodes[name].State != core.NodeOnline
	})
}

// resourceOf returns the resource that an operator moves, stops and starts for a service: its volume
// if that is a resource of its own, or else its container.
func resourceOf(s crm.Status, service core.ServiceName) (crm.Role, error) {
	container := setup.Container(service)
	found := false
	for _, r := range s.Resources {
		switch id, _, _ := strings.Cut(r.ID, ":"); id { // without the number of a clone's instance
		case setup.Volume(service):
			return crm.Role{Resource: setup.VolumeClone(service), Promoted: true}, nil
		case container:
			found = true
		}
	}
	if !found {
		return crm.Role{}, rpc.Refuse("Pacemaker has no resource %s, so it can't run %s: `keepone pacemaker setup --check` shows what is missing", container, service)
	}
	return crm.Role{Resource: container}, nil
}

// waitsForFence returns an error while Pacemaker waits for a node to be fenced. It starts nothing
// before, so a service that it stops now would stay down.
func waitsForFence(s crm.Status) error {
	for _, n := range s.Nodes {
		if n.Unclean {
			return rpc.Refuse("Pacemaker waits until %[1]s is fenced and starts no service until then: `keepone status` shows what the fence waits for. "+
				"If %[1]s is certainly off, run `keepone fence confirm %[1]s` and `stonith_admin --confirm %[2]s`", n.Name, n.Host)
		}
	}
	return nil
}
