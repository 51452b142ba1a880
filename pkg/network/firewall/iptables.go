package firewall

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
)

// This file completes the rules that iptables has made, such as those of ufw. nft prints only the name of their matches, so a
// rule for established connections would look as if it could accept a new one.

// iptablesFilter begins the keys of the chains in iptables' table filter.
const iptablesFilter = "ip filter "

// addConnectionStates replaces each match of connection states with the same match of nftables. A rule stays unknown if
// iptables-save fails, or if its chain has changed meanwhile.
func (h Host) addConnectionStates(ctx context.Context, r ruleset) {
	if !r.hasStateMatch() {
		return
	}
	text, err := h.call(ctx, "iptables-nft-save", "-t", "filter")
	if err != nil {
		return
	}
	for name, saved := range parseSaved(text) {
		rules := r.chains[iptablesFilter+name]
		if len(rules) != len(saved) {
			continue
		}
		for i, words := range saved {
			at := slices.IndexFunc(rules[i], statement.isStateMatch)
			if states := matchOfStates(words); at >= 0 && states != nil {
				// The match may have more conditions, so it stays beside the new one.
				rules[i] = slices.Insert(rules[i], at, states)
			}
		}
	}
}

func (r ruleset) hasStateMatch() bool {
	for key, rules := range r.chains {
		hasMatch := func(rule []statement) bool { return slices.ContainsFunc(rule, statement.isStateMatch) }
		if strings.HasPrefix(key, iptablesFilter) && slices.ContainsFunc(rules, hasMatch) {
			return true
		}
	}
	return false
}

// isStateMatch reports whether a statement is iptables' match conntrack, or its predecessor.
func (s statement) isStateMatch() bool {
	var extension struct{ Type, Name string }
	if json.Unmarshal(s["xt"], &extension) != nil || extension.Type != "match" {
		return false
	}
	return extension.Name == "conntrack" || extension.Name == "state"
}

// parseSaved returns the words of each rule in the output of iptables-save, by chain.
func parseSaved(text string) map[string][][]string {
	chains := map[string][][]string{}
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) >= 2 && words[0] == "-A" {
			chains[words[1]] = append(chains[words[1]], words[2:])
		}
	}
	return chains
}

// matchOfStates returns the match for a rule's list of connection states. It returns nil if the rule has none, or has a
// state that a new connection may be in without being called new, such as DNAT.
func matchOfStates(words []string) statement {
	at := slices.IndexFunc(words, func(word string) bool { return word == "--ctstate" || word == "--state" })
	if at < 1 || at+1 == len(words) {
		return nil
	}
	states := strings.Split(strings.ToLower(words[at+1]), ",")
	isSpecial := func(state string) bool {
		return !slices.Contains([]string{"new", "established", "related", "invalid"}, state)
	}
	if slices.ContainsFunc(states, isSpecial) {
		return nil
	}
	m := match{Op: "in"}
	if words[at-1] == "!" {
		m.Op = "!="
	}
	m.Left.Ct.Key = "state"
	m.Right, _ = json.Marshal(states) // strings always encode
	encoded, _ := json.Marshal(m)
	return statement{"match": encoded}
}
