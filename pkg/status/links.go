package status

import (
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
)

func linkDiffers(uses, wants []netip.Addr, link int) bool {
	if uses == nil || link >= len(wants) {
		return false
	}
	return link >= len(uses) || uses[link] != wants[link]
}

// linkDiffers reports whether a node's address on a link differs from the cluster document. Links count from 0.
func (b builder) linkDiffers(name core.NodeName, link int) bool {
	spec := b.state.Spec.Node(name)
	return spec != nil && linkDiffers(b.facts.Own[name].Links, spec.Links, link)
}

func (b builder) linkAddressProblems(node Node) []Finding {
	spec := b.state.Spec.Node(core.NodeName(node.Name))
	if spec == nil {
		return nil
	}
	return LinkMismatches(spec.Name, b.facts.Own[spec.Name].Links, spec.Links)
}

// silentLinkProblems returns findings for the links that carry no heartbeats while another link of the node works.
func (b builder) silentLinkProblems(node Node) []Finding {
	var list []Finding
	for i, link := range node.Links {
		hasFailed := !link.Up && link.Silent >= 0
		if node.Heard && hasFailed && !b.linkDiffers(core.NodeName(node.Name), i) {
			list = append(list, SilentLink(core.NodeName(node.Name), link.Address, link.Silent))
		}
	}
	return list
}
