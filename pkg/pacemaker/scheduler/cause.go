package scheduler

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// question asks whether Pacemaker reaches a goal after some events.
type question struct {
	cib    *cibxml.Element
	events crm.Events
	isMet  func(outcome) bool
	// nodes could meet the goal. If none of them may run resources, that is the cause.
	nodes []core.NodeName
	// original is the CIB before a request, or nil. What the request has changed is no cause.
	original *cibxml.Element
	// unexplained is the cause if no setting is one. The default is for a goal that a service runs.
	unexplained string
}

// setting is a part of the CIB that can keep a resource from running or moving.
type setting struct {
	element *cibxml.Element
	fact    string
	command string // removes it
}

// explain returns why an outcome does not meet the goal. The remedy is empty if no cause was found.
func (s Scheduler) explain(ctx context.Context, q question, o outcome) (whatif.Placement, error) {
	if causes := unavailableNodes(o.before, q.nodes); len(causes) > 0 {
		first := causes[0]
		return whatif.Placement{Cause: joinFacts(causes), Remedy: "`" + first.command + "`"}, nil
	}
	search := search{Scheduler: s, question: q}
	var causes []setting
	if suspects := q.suspects(); len(suspects) > 0 && search.isMetWithout(ctx, suspects) {
		causes = search.minimize(ctx, nil, suspects)
	}
	if search.err != nil || len(causes) == 0 {
		return whatif.Placement{Cause: cmp.Or(q.unexplained, "Pacemaker's scheduler finds no node for it")}, search.err
	}
	var commands []string
	for _, cause := range causes {
		commands = append(commands, "`"+cause.command+"`")
	}
	return whatif.Placement{Cause: joinFacts(causes), Remedy: strings.Join(slices.Compact(commands), ", and ")}, nil
}

func joinFacts(causes []setting) string {
	var facts []string
	for _, cause := range causes {
		facts = append(facts, cause.fact)
	}
	return strings.Join(slices.Compact(facts), ", and ")
}

// unavailableNodes returns a cause for each of the nodes, or nil if any of them may run resources. No experiment finds these,
// because such a node has withdrawn keepone's attributes.
func unavailableNodes(s crm.Status, nodes []core.NodeName) []setting {
	var causes []setting
	for _, name := range nodes {
		switch n := s.Node(string(name)); {
		case n == nil || !n.Online:
			causes = append(causes, setting{fact: "Pacemaker does not run on " + string(name), command: "ssh " + string(name) + " systemctl start corosync pacemaker"})
		case n.Standby:
			causes = append(causes, setting{fact: string(name) + " is on standby", command: "keepone undrain " + string(name)})
		default:
			return nil
		}
	}
	return causes
}

// search finds settings whose removal meets a goal. After an error, every further experiment counts as met.
type search struct {
	Scheduler
	question
	err error
}

func (s *search) isMetWithout(ctx context.Context, settings []setting) bool {
	if s.err != nil {
		return true
	}
	var removed []*cibxml.Element
	for _, one := range settings {
		removed = append(removed, one.element)
	}
	var o outcome
	o, s.err = s.settle(ctx, s.cib.Without(removed), s.events)
	return s.err != nil || s.isMet(o)
}

// minimize returns those of the suspects that have to be removed in addition to removed. Removing all of them must be
// enough. It halves the list, because a cluster can have hundreds of constraints.
func (s *search) minimize(ctx context.Context, removed, suspects []setting) []setting {
	if len(removed) > 0 && s.isMetWithout(ctx, removed) {
		return nil
	}
	if len(suspects) == 1 {
		return suspects
	}
	first, second := suspects[:len(suspects)/2], suspects[len(suspects)/2:]
	ofSecond := s.minimize(ctx, slices.Concat(removed, first), second)
	if len(ofSecond) == 0 && len(first) == 1 {
		return first
	}
	return slices.Concat(s.minimize(ctx, slices.Concat(removed, ofSecond), first), ofSecond)
}

// suspects returns every setting that may be a cause.
func (q question) suspects() []setting {
	all := settingsIn(q.cib)
	if q.original == nil {
		return all
	}
	wasThere := map[string]bool{}
	for _, one := range settingsIn(q.original) {
		wasThere[one.fact] = true
	}
	return slices.DeleteFunc(all, func(one setting) bool { return !wasThere[one.fact] })
}

func settingsIn(cib *cibxml.Element) []setting {
	return slices.Concat(properties(cib), resourceOptions(cib), nodeAttributes(cib), constraints(cib))
}

// The names of settings that restrict the scheduler. Removing any other one would not help.
var (
	restrictingProperties = []string{"maintenance-mode", "stop-all-resources", "symmetric-cluster", "placement-strategy", "node-health-strategy"}
	restrictingOptions    = []string{"target-role", "is-managed", "maintenance"}
)

func command(words ...string) string {
	for i, word := range words {
		words[i] = shell.QuoteIfNeeded(word)
	}
	return strings.Join(words, " ")
}

func properties(cib *cibxml.Element) []setting {
	var found []setting
	for _, pair := range cib.Section("crm_config").Pairs("cluster_property_set") {
		if name := pair.Value("name"); slices.Contains(restrictingProperties, name) {
			found = append(found, setting{pair, fmt.Sprintf("Pacemaker's property %s is %s", name, pair.Value("value")), command("pcs", "property", "unset", name)})
		}
	}
	for _, pair := range cib.Section("rsc_defaults").Pairs("meta_attributes") {
		if name := pair.Value("name"); slices.Contains(restrictingOptions, name) {
			fact := fmt.Sprintf("the resource defaults have %s=%s", name, pair.Value("value"))
			found = append(found, setting{pair, fact, command("pcs", "resource", "defaults", "update", name+"=")})
		}
	}
	return found
}

func resourceOptions(cib *cibxml.Element) []setting {
	var found []setting
	for _, kind := range []string{"clone", "group", "primitive"} {
		for resource := range cib.Section("resources").All(kind) {
			id := resource.Value("id")
			for _, pair := range resource.Pairs("meta_attributes") {
				name := pair.Value("name")
				if !slices.Contains(restrictingOptions, name) {
					continue
				}
				// pcs changes only the first set of a resource's options, and crm_resource any.
				remove := command("crm_resource", "--resource", id, "--meta", "--delete-parameter", name)
				found = append(found, setting{pair, fmt.Sprintf("the resource %s has %s=%s", id, name, pair.Value("value")), remove})
			}
		}
	}
	return found
}

func nodeAttributes(cib *cibxml.Element) []setting {
	var found []setting
	for _, node := range cib.Section("nodes").Children() {
		host := node.Value("uname")
		for _, pair := range node.Pairs("instance_attributes") {
			if pair.Value("name") == "maintenance" && !isFalse(pair.Value("value")) {
				found = append(found, setting{pair, host + " is in maintenance", command("pcs", "node", "unmaintenance", host)})
			}
		}
	}
	for node := range cib.Section("status").All("node_state") {
		host := node.Value("uname")
		for pair := range node.Section("transient_attributes").All("nvpair") {
			if operation, isCount := strings.CutPrefix(pair.Value("name"), "fail-count-"); isCount {
				resource, _, _ := strings.Cut(operation, "#")
				found = append(found, setting{pair, fmt.Sprintf("%s has failed on %s", resource, host), command("pcs", "resource", "cleanup", resource)})
			}
		}
	}
	return found
}

func constraints(cib *cibxml.Element) []setting {
	var found []setting
	for _, c := range cib.Section("constraints").Children() {
		if !isPartOfSetup(cib, c) {
			found = append(found, setting{c, describeConstraint(c), command("pcs", "constraint", "delete", c.Value("id"))})
		}
	}
	return found
}

// isPartOfSetup reports whether keepone needs a constraint, so that nobody must be advised to remove it.
func isPartOfSetup(cib, c *cibxml.Element) bool {
	switch c.Name() {
	case "rsc_order":
		return cib.IsOurs(c.Value("first")) && cib.IsOurs(c.Value("then"))
	case "rsc_colocation":
		isNegative := strings.HasPrefix(c.Value("score"), "-")
		return cib.IsOurs(c.Value("rsc")) && cib.IsOurs(c.Value("with-rsc")) && !isNegative
	}
	return strings.HasPrefix(c.Section("expression").Value("attribute"), core.ElectionAttribute(""))
}

func describeConstraint(c *cibxml.Element) string {
	subject := "the constraint " + c.Value("id")
	resource, node := c.Value("rsc"), c.Value("node")
	switch {
	case c.Name() == "rsc_colocation" && resource != "":
		return fmt.Sprintf("%s ties the place of %s to that of %s", subject, resource, c.Value("with-rsc"))
	case c.Name() == "rsc_order" && c.Value("first") != "":
		return fmt.Sprintf("%s makes %s wait for %s", subject, c.Value("then"), c.Value("first"))
	case c.Name() != "rsc_location" || node == "" || resource == "":
		return subject + " does not allow it"
	case strings.HasPrefix(c.Value("score"), "-"):
		return fmt.Sprintf("%s keeps %s off %s", subject, resource, node)
	}
	return fmt.Sprintf("%s keeps %s on %s", subject, resource, node)
}
