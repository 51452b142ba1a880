package status

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	identityChecked    = "checked"
	identityNotChecked = "not checked"
)

// NotTried is the state of a BMC, or of its identity, before any node has tested it.
const NotTried = "not tried"

// identity reports whether another node has verified that the BMC belongs to this node. If none
// has, it also returns the GUID that the BMC reports.
func (b builder) identity(name core.NodeName) (is, guid string) {
	spec := b.state.Spec.Machine(name)
	switch {
	case spec == nil || spec.BMC == nil:
		return "none", ""
	case spec.BMC.GUID != "":
		return identityChecked, ""
	}
	is = NotTried
	for _, by := range b.state.NodeNames() {
		r := b.facts.View.Nodes[by].Report
		if r == nil || by == name {
			continue
		}
		switch met, ok := r.BMCIdentities[name]; {
		case met.Verified:
			return identityChecked, ""
		case ok:
			is, guid = identityNotChecked, met.GUID
		}
	}
	return is, guid
}

// nodesWithGUID returns the nodes whose BMCs report the same GUID. It returns nil if there is only
// one.
func (b builder) nodesWithGUID(guid string) []string {
	if guid == "" {
		return nil
	}
	var nodes []string
	for _, name := range b.state.NodeNames() {
		if b.hasGUID(name, guid) {
			nodes = append(nodes, string(name))
		}
	}
	if len(nodes) < 2 {
		return nil
	}
	return nodes
}

// hasGUID reports whether a node's BMC has the GUID, in the document or as read by another node.
func (b builder) hasGUID(name core.NodeName, guid string) bool {
	spec := b.state.Spec.Machine(name)
	if spec == nil || spec.BMC == nil {
		return false
	}
	if equalGUIDs(spec.BMC.GUID, guid) {
		return true
	}
	for _, view := range b.facts.View.Nodes {
		if view.Report != nil && equalGUIDs(view.Report.BMCIdentities[name].GUID, guid) {
			return true
		}
	}
	return false
}

func equalGUIDs(a, b string) bool {
	plain := func(guid string) string { return strings.ToLower(strings.ReplaceAll(guid, "-", "")) }
	return plain(a) == plain(b)
}

// uncheckedIdentityProblem returns the problem of a BMC that may belong to another machine. shared lists the nodes
// with the same GUID.
func uncheckedIdentityProblem(machine Subject, guid string, shared []string) Finding {
	return Finding{
		Kind: kindIdentity, Subject: machine,
		Title:  Its("BMC may belong to another machine, because its identity is not checked"),
		Effect: "A fence would then power off that machine",
		Steps:  []string{identityAdvice(string(machine.Kind), guid, shared)},
	}
}

// identityAdvice returns how to verify a BMC. table is the machine's table in the cluster document. The document
// can't contain a GUID that several nodes share.
func identityAdvice(table, guid string, shared []string) string {
	const test = "test once, while it runs no service, that `keepone fence` powers off the right machine: "
	switch {
	case guid == "":
		return test + "its BMC has no GUID"
	case len(shared) > 1:
		return test + "the BMCs of " + strings.Join(shared, ", ") + " report the same GUID, so leave guid out of the document"
	}
	return fmt.Sprintf("check that this GUID is that of the machine, then add it to its [%s.bmc]: `guid = %q`", table, guid)
}

// tellsIdentity reports whether a machine has a BMC or another device that can identify the machine it powers off.
func (b builder) tellsIdentity(name core.NodeName) bool {
	m := b.state.Spec.Machine(name)
	if m == nil || m.BMC == nil {
		return false
	}
	return len(m.BMC.Devices) == 0 || m.BMC.Address != "" || m.BMC.IdentifiedDevice() >= 0
}

// deviceProblems returns problems for the fence devices of a node or host that fail while another one works, and
// for those that can't prove which machine they power off.
func (b builder) deviceProblems(machine Subject) []Finding {
	table, name := string(machine.Kind), core.NodeName(machine.Name)
	spec := b.state.Spec.Machine(name)
	if spec == nil || spec.BMC == nil {
		return nil
	}
	list := b.deviceFindings(machine)
	for i, d := range spec.BMC.Devices {
		if !d.Tested && i != spec.BMC.IdentifiedDevice() {
			return append(list, Finding{
				Kind: kindIdentity, Subject: machine,
				Title:  Its("%s can't prove which machine it powers off", d.Agent),
				Effect: "A fence may power off another machine",
				Steps: []string{
					fmt.Sprintf("check once that it switches %s, and all of its power supplies. Then add `tested = true` to its [%s.fence]", name, table),
				},
			})
		}
	}
	return list
}

// DeviceFindings returns the problems of the fence devices of a node or host that can be used, for `keepone doctor`.
func DeviceFindings(snapshot api.Snapshot, machine Subject) []Finding {
	return builder{state: snapshot.State, facts: snapshot.Facts}.deviceFindings(machine)
}

// deviceFindings returns what the checks of the nodes have found about fence devices that can be used: a device that
// fails while another one works, and reasons why a power-off or its proof may fail.
func (b builder) deviceFindings(machine Subject) []Finding {
	var degraded, warned []Finding
	name := core.NodeName(machine.Name)
	for _, by := range b.state.NodeNames() {
		r := b.facts.View.Nodes[by].Report
		if r == nil || r.BMCs[name] != "" {
			continue
		}
		found := r.BMCIdentities[name]
		if found.Degraded != "" && degraded == nil {
			degraded = append(degraded, Finding{
				Kind: KindBMC, Subject: machine,
				Title: Its("fence devices do not all work"),
				Cause: fmt.Sprintf("%s says: %s", by, found.Degraded),
				Steps: []string{cmp.Or(b.bmcRepair(name), "repair that device") + ". Until then keepone uses the others"},
			})
		}
		if found.Warning.Text != "" && warned == nil {
			warned = append(warned, Finding{
				Kind: kindDevice, Subject: machine,
				Title:   Fact("a fence may fail"),
				Cause:   found.Warning.Text,
				Steps:   []string{found.Warning.Next},
				Variant: found.Warning.Text,
			})
		}
	}
	return append(degraded, warned...)
}
