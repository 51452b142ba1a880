package firewall

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// This file finds the rules that depend on the name of an interface. Once a port is in a bridge, its packets arrive on the
// bridge, so a rule that accepts or blocks them by the port's name stops matching.

// ruleListings print rules as text. The rules of iptables-nft appear in that of nft too, but nft may be missing.
var ruleListings = [][]string{
	{"nft", "--stateless", "list", "ruleset"},
	{"iptables-save"},
	{"ip6tables-save"},
	{"iptables-legacy-save"},
	{"ip6tables-legacy-save"},
	{"ip", "-4", "rule"},
	{"ip", "-6", "rule"},
}

// RulesThatDiffer returns the rules of the firewall and of policy routing that treat a port and a bridge on it differently.
func (h Host) RulesThatDiffer(ctx context.Context, port, bridge string) ([]string, error) {
	var all []string
	for _, argv := range ruleListings {
		text, err := h.call(ctx, argv...)
		if errors.Is(err, exec.ErrNotFound) || isUnsupported(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read the rules that name %s: %w", port, err)
		}
		all = append(all, differing(parseListing(text), port, bridge)...)
	}
	return all, nil
}

// isUnsupported reports whether a program has failed because the kernel lacks its kind of rules.
func isUnsupported(err error) bool {
	return err != nil && strings.Contains(err.Error(), "not supported")
}

// listedRule is a line of a listing, or several that form one list of elements.
type listedRule struct {
	place string // its table and chain, if the line does not name them
	text  string
}

var (
	rulePriority  = regexp.MustCompile(`^\d+:\s+`) // begins a line of `ip rule`
	continuedList = regexp.MustCompile(`,\n\s*`)
)

// parseListing returns the rules of a listing, without those of nftables that see a port also while it is in a bridge.
func parseListing(text string) []listedRule {
	var rules []listedRule
	var table, chain string
	seesPorts := false
	for line := range strings.Lines(continuedList.ReplaceAllString(text, ", ")) {
		line = rulePriority.ReplaceAllString(strings.TrimSpace(line), "")
		line = strings.ReplaceAll(line, " [detached]", "") // ip rule marks an interface that does not exist yet
		words := strings.Fields(line)
		switch {
		case len(words) == 0, strings.HasPrefix(line, "#"):
		case words[0] == "table" && len(words) > 1, strings.HasPrefix(line, "*"):
			table = line
			seesPorts = len(words) > 1 && (words[1] == "bridge" || words[1] == "netdev")
		case slices.Contains([]string{"chain", "set", "map", "flowtable"}, words[0]) && strings.HasSuffix(line, "{"):
			chain = line
		case !seesPorts:
			rules = append(rules, listedRule{table + chain, line})
		}
	}
	return rules
}

// interfaceWord matches a word that may name an interface, with the wildcard of nftables or iptables. A comment matches as a whole.
var interfaceWord = regexp.MustCompile(`comment "[^"]*"|prefix "[^"]*"|[\w.@:-]+[*+]?`)

// covers reports whether a word names an interface, or is a pattern that matches it.
func covers(word, name string) bool {
	if prefix := strings.TrimRight(word, "*+"); prefix != word {
		return strings.HasPrefix(name, prefix)
	}
	return word == name
}

// differing returns the rules that match only one of two interfaces, and have no twin for the other one. A rule with the
// bridge's own name is meant for the bridge.
func differing(rules []listedRule, port, bridge string) []string {
	type sides struct{ port, bridge, isMeant bool }
	shapes := make([]listedRule, len(rules))
	own := make([]sides, len(rules))
	twins := map[listedRule]sides{}
	for i, rule := range rules {
		shapes[i].place = rule.place
		shapes[i].text = interfaceWord.ReplaceAllStringFunc(rule.text, func(word string) string {
			own[i].port = own[i].port || covers(word, port)
			own[i].bridge = own[i].bridge || covers(word, bridge)
			own[i].isMeant = own[i].isMeant || word == bridge
			if covers(word, port) || covers(word, bridge) {
				return "*"
			}
			return word
		})
		before := twins[shapes[i]]
		twins[shapes[i]] = sides{port: before.port || own[i].port, bridge: before.bridge || own[i].bridge}
	}
	var found []string
	for i, rule := range rules {
		if both := twins[shapes[i]]; both.port != both.bridge && !own[i].isMeant {
			found = append(found, rule.text)
		}
	}
	return found
}
