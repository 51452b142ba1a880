package status

import (
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
)

// LinkMismatches returns a sentence for each link on which a node's address differs from the cluster document. The
// other nodes send to the address in the document. The result is nil if the node has not reported its addresses.
func LinkMismatches(uses, wants []netip.Addr) []string {
	var list []string
	for _, f := range linkMismatches(Subject{}, uses, wants) {
		list = append(list, f.Text())
	}
	return list
}

func linkMismatches(node Subject, uses, wants []netip.Addr) []Finding {
	var list []Finding
	for i := range wants {
		if !linkDiffers(uses, wants, i) {
			continue
		}
		has := "no address"
		if i < len(uses) {
			has = uses[i].String()
		}
		list = append(list, Finding{
			Kind: kindLink, Subject: node, Variant: "address",
			Title:  It("uses %s on link %d, but the cluster document has %s", has, i+1, wants[i]),
			Effect: "The other nodes can't reach it on this link",
			Steps:  []string{LinkMismatchAdvice},
		})
	}
	return list
}

// LinkMismatchAdvice says what to do about LinkMismatches.
const LinkMismatchAdvice = "correct the document: `keepone config apply FILE`. Or correct links in /etc/keepone/node.toml there, then: " +
	"`systemctl restart keepone-guard keeponed`"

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
	return linkMismatches(AboutNode(node.Name), b.facts.Own[spec.Name].Links, spec.Links)
}

// silentLinkProblems returns findings for the links that carry no heartbeats while another link of the node works.
func (b builder) silentLinkProblems(node Node) []Finding {
	var list []Finding
	for i, link := range node.Links {
		hasFailed := !link.Up && link.Silent >= 0
		if node.Heard && hasFailed && !b.linkDiffers(core.NodeName(node.Name), i) {
			list = append(list, Finding{
				Kind: kindLink, Subject: AboutNode(node.Name), Variant: "silent",
				Title:  Fact("no heartbeat on its link %s", link.Address).For(link.Silent),
				Effect: "Another link still works",
				Steps:  []string{"check the cable, the switch and the address of this link"},
			})
		}
	}
	return list
}
