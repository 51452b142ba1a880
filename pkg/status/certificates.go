package status

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// certificateWarning is how long before its expiry a certificate is reported.
const certificateWarning = 90 * 24 * time.Hour

// certificateEnds returns the expiry time of the node's certificate as RFC 3339, or "" if the node has not reported
// it.
func (b builder) certificateEnds(node core.NodeName) string {
	ends := b.facts.Own[node].Certificate.Node
	if ends.IsZero() {
		return ""
	}
	return ends.UTC().Format(time.RFC3339)
}

// certificateProblems returns a finding if the node's certificate has expired or expires soon. The finding is never
// critical: members accept an expired certificate, so that a wrong clock can't separate them.
func (b builder) certificateProblems(node Node) []Finding {
	text := b.certificateEndText(b.facts.Own[core.NodeName(node.Name)].Certificate.Node)
	if text == "" {
		return nil
	}
	return []Finding{{
		Kind: KindCertificate, Subject: AboutNode(node.Name), Variant: "node",
		Title:  Its("certificate %s", text),
		Effect: "The node continues to work after that",
		Steps: []string{"renew it on a quiet day: drain " + node.Name + ", then let it join again. " +
			"The steps are in /usr/share/doc/keepone/how-to/repair-a-node.md, Certificates"},
	}}
}

// caProblems returns a finding if the certificate of the cluster's CA has expired or expires soon.
func (b builder) caProblems() []Finding {
	for _, node := range b.state.NodeNames() {
		if text := b.certificateEndText(b.facts.Own[node].Certificate.CA); text != "" {
			return []Finding{{
				Kind: KindCertificate, Subject: AboutCluster(),
				Title:  Fact("the certificate of its CA %s", text),
				Effect: "The members continue to work after that, but no node can join or be replaced",
				Steps:  []string{"plan a new cluster: that is the only way to get a new CA. The volumes in Ceph can move to it"},
			}}
		}
	}
	return nil
}

// certificateEndText returns "expires on DATE" or "expired on DATE", or "" if the expiry is unknown or far off.
func (b builder) certificateEndText(ends time.Time) string {
	day := ends.UTC().Format(time.DateOnly)
	switch left := ends.Sub(b.facts.At); {
	case ends.IsZero() || b.facts.At.IsZero() || left > certificateWarning:
		return ""
	case left > 0:
		return "expires on " + day
	}
	return "expired on " + day
}
