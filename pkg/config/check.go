package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// checkDocument adds the problems that concern several parts of a document.
func checkDocument(r *reader, doc document, opts Options) {
	checkTiming(doc)
	checkMembers(doc, opts)
	checkUnique(r, doc)
	checkNotify(r, doc)
	checkPowerTable(r, doc)
	checkLUNs(doc)
	for _, service := range doc.services {
		checkPlacement(r, doc, service)
		checkFenceable(doc, service)
	}
}

// checkMembers checks the number of nodes, and that each has the same number of links.
func checkMembers(doc document, opts Options) {
	eligible := 0
	for _, node := range doc.nodes {
		if !node.Witness {
			eligible++
		}
		if len(node.Links) != len(doc.nodes[0].Links) && len(node.links) > 0 {
			node.at.problem("links", fmt.Sprintf("node %s has %s and node %s has %s: each node needs one address for each link",
				node.Name, phrase.Count(len(node.Links), "link"), doc.nodes[0].Name, phrase.Count(len(doc.nodes[0].Links), "link")))
		}
	}
	switch {
	case len(doc.nodes) == 0:
		doc.root.problem("node", "no node: a cluster needs at least one [[node]]")
	case eligible == 0:
		doc.root.problem("node", "every node is a witness, so no service can run")
	case len(doc.nodes) == 2 && !opts.Growing:
		doc.nodes[1].at.problem("name", "with two nodes, neither knows whether the other one or the cable has failed. Add a third [[node]]. "+
			"It may be small and have witness = true")
	case len(doc.nodes) > maxNodes:
		doc.nodes[maxNodes].at.problem("name", fmt.Sprintf("%d nodes: at most %d are allowed", len(doc.nodes), maxNodes))
	}
	if len(doc.services) > maxServices {
		doc.services[maxServices].at.problem("name", fmt.Sprintf("%d services: at most %d are allowed", len(doc.services), maxServices))
	}
}

// uniqueValues records values that only one part of the document may use.
type uniqueValues map[string]firstUse

type firstUse struct {
	by string
	position
}

// claim records that a value is used, and reports it if another part has used it before.
func (t uniqueValues) claim(r *reader, what, key, by string, where position) {
	if have, ok := t[what+key]; ok {
		r.add(where, "%s %s of %s is already used by %s, line %d", what, key, by, have.by, lineNumber(have.line))
		return
	}
	t[what+key] = firstUse{by, where}
}

// checkUnique reports values that two parts of the document use.
func checkUnique(r *reader, doc document) {
	used := uniqueValues{}
	name := func(kind, name string, at section) {
		if have, ok := used[kind+name]; ok {
			r.add(at.position("name"), "two %ss have the name %s: the other one is on line %d", kind, name, lineNumber(have.line))
		}
		used.claim(&reader{}, kind, name, "", at.position("name"))
	}
	for _, node := range doc.nodes {
		if node.Name != "" {
			name("node", string(node.Name), node.at)
		}
		for i, link := range node.Links {
			where := node.at.position("links")
			if i < len(node.links) {
				where = node.links[i].position
			}
			used.claim(r, "address", link.String(), "node "+string(node.Name), where)
		}
		if node.BMC != nil && node.BMC.Address != "" {
			bmc := node.at.table("bmc")
			used.claim(r, "BMC address", node.BMC.Address, "node "+string(node.Name), bmc.position("address"))
			checkUniqueGUID(r, used, *node.BMC, "node "+string(node.Name), bmc.position("guid"))
		}
	}
	checkHosts(r, doc, used)
	for _, service := range doc.services {
		if service.Name != "" {
			name("service", string(service.Name), service.at)
		}
		checkUniqueService(r, used, service)
	}
}

// checkUniqueGUID reports a GUID that two machines have. It would not identify either of them.
func checkUniqueGUID(r *reader, used uniqueValues, bmc core.BMCSpec, by string, where position) {
	guid := strings.ToLower(bmc.GUID)
	if have, ok := used["BMC GUID"+guid]; ok && guid != "" {
		r.add(where, "BMC GUID %s of %s is already used by %s, line %d. If both BMCs report it, leave out guid for both", guid, by, have.by, lineNumber(have.line))
		return
	}
	if guid != "" {
		used.claim(r, "BMC GUID", guid, by, where)
	}
}

func checkUniqueService(r *reader, used uniqueValues, service servicePart) {
	by := "service " + string(service.Name)
	network, volume := service.at.table("network"), service.at.table("volume")
	if service.Volume.Image != "" {
		used.claim(r, "volume", service.Volume.Name(), by, volume.position("image"))
	}
	if service.Volume.LUN != "" {
		used.claim(r, "volume", service.Volume.Name(), by, volume.position("lun"))
		if service.at.has("backup") && !service.Backup.Declined && !service.Volume.Thin {
			service.at.problem("backup", "scheduled backups need snapshots: set `thin = true` for the LUN, or stop the service for `keepone volume backup --to`")
		}
	}
	if network.has("mac") {
		used.claim(r, "MAC", service.Network.MAC, by, network.position("mac"))
	}
	for _, prefix := range service.Network.Addresses {
		used.claim(r, "address", prefix.Addr().String(), by, network.position("addresses"))
	}
}

// checkPlacement reports unknown nodes in a service, and a service that no node may run.
func checkPlacement(r *reader, doc document, service servicePart) {
	eligible := 0
	for _, node := range doc.nodes {
		if service.mayRunOn(node) {
			eligible++
		}
	}
	for _, key := range []string{"nodes", "prefer"} {
		for _, p := range service.at.texts(key) {
			if why := invalidPlacement(doc, service, key, core.NodeName(p.text)); why != "" {
				r.add(p.position, "%s of service %s names %s, %s", key, service.Name, p.text, why)
			}
		}
	}
	if eligible == 0 && len(doc.nodes) > 0 {
		service.at.problem("nodes", fmt.Sprintf("service %s has no eligible node", service.Name))
	}
}

func invalidPlacement(doc document, service servicePart, key string, name core.NodeName) string {
	i := slices.IndexFunc(doc.nodes, func(n nodePart) bool { return n.Name == name })
	switch {
	case i < 0:
		return "which is not a node of this document"
	case doc.nodes[i].Witness:
		return "which is a witness and runs no services"
	case key == "prefer" && len(service.Nodes) > 0 && !slices.Contains(service.Nodes, name):
		return "which is not in the service's list of nodes"
	}
	return ""
}

// checkFenceable reports a fencing policy that one of the service's nodes can never fulfil.
func checkFenceable(doc document, service servicePart) {
	policy := doc.top.Fencing
	if service.Policy != nil {
		policy = *service.Policy
	}
	needsBMC := slices.Contains(policy.Proofs, core.ProofBMCOff) &&
		(policy.Require == core.RequireAll || len(policy.Proofs) == 1)
	if !needsBMC || len(doc.nodes) == 1 {
		return
	}
	for _, node := range doc.nodes {
		if !service.mayRunOn(node) || node.BMC != nil {
			continue
		}
		service.at.problem("fencing", fmt.Sprintf("service %s needs the proof bmc-off, but node %s has no [node.bmc]: "+
			"add one, or accept the proof storage too (require = \"any\", proofs = [\"bmc-off\", \"storage\"])", service.Name, node.Name))
	}
}
