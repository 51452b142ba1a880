package report

import (
	"fmt"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
)

// LinkMismatches returns a sentence for each link on which a node uses another address than the
// cluster document has. The other nodes send to the document's. A node of an older version does not
// report its addresses: then uses is nil, and so is the result.
func LinkMismatches(uses, wants []netip.Addr) []string {
	var list []string
	for i := range wants {
		if !linkDiffers(uses, wants, i) {
			continue
		}
		has := "no address"
		if i < len(uses) {
			has = uses[i].String()
		}
		list = append(list, fmt.Sprintf("it uses %s on link %d, but the cluster document has %s. The other nodes can't reach it on this link", has, i+1, wants[i]))
	}
	return list
}

// LinkMismatchAdvice says what to do about LinkMismatches.
const LinkMismatchAdvice = "correct the document: `keepone config apply FILE`. Or correct links in /etc/keepone/node.toml there, then: " +
	"`systemctl restart keepone-guard keeponed`"

func linkDiffers(uses, wants []netip.Addr, link int) bool {
	return uses != nil && link < len(wants) && (link >= len(uses) || uses[link] != wants[link])
}

// linkDiffers reports whether a node uses another address on a link than the cluster document has.
// Links count from 0.
func (b builder) linkDiffers(name core.NodeName, link int) bool {
	spec := b.state.Spec.Node(name)
	return spec != nil && linkDiffers(b.facts.Own[name].Links, spec.Links, link)
}

func (b builder) linkAddressProblems(node Node) []Problem {
	spec := b.state.Spec.Node(core.NodeName(node.Name))
	if spec == nil {
		return nil
	}
	var list []Problem
	for _, text := range LinkMismatches(b.facts.Own[spec.Name].Links, spec.Links) {
		list = append(list, NewProblem("link", "node "+node.Name, text, LinkMismatchAdvice))
	}
	return list
}
