package firewall

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// ruleset contains the kernel's rules, as `nft -j list ruleset` prints them (libnftables-json(5)).
type ruleset struct {
	forwards []chain // the chains through which packets between other machines go
	chains   map[string][][]statement
}

type chain struct {
	Family, Table, Name, Hook, Policy string
}

// statement is a part of a rule: a condition or what happens. It has one key.
type statement map[string]json.RawMessage

func parseRules(text []byte) (ruleset, error) {
	rules := ruleset{chains: map[string][][]statement{}}
	var listing struct {
		Nftables []struct {
			Chain *chain
			Rule  *struct {
				Family, Table, Chain string
				Expr                 []statement
			}
		}
	}
	if err := json.Unmarshal(text, &listing); err != nil {
		return rules, fmt.Errorf("parse nft's output: %w", err)
	}
	for _, item := range listing.Nftables {
		if c := item.Chain; c != nil && c.Hook == "forward" {
			rules.forwards = append(rules.forwards, *c)
		}
		if r := item.Rule; r != nil {
			key := r.Family + " " + r.Table + " " + r.Chain
			rules.chains[key] = append(rules.chains[key], r.Expr)
		}
	}
	return rules, nil
}

// deepest is the kernel's own limit for jumps (NFT_JUMP_STACK_SIZE).
const deepest = 16

type match struct {
	Op   string
	Left struct {
		Payload struct{ Protocol, Field string }
		Meta    struct{ Key string }
		Ct      struct{ Key string }
	}
	Right json.RawMessage
}

// members returns the elements of a set or list, or the value itself.
func members(raw json.RawMessage) []json.RawMessage {
	var set struct{ Set []json.RawMessage }
	if json.Unmarshal(raw, &set) == nil && set.Set != nil {
		return set.Set
	}
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) == nil {
		return list
	}
	return []json.RawMessage{raw}
}

func hasName(raw json.RawMessage, name string) bool {
	return slices.ContainsFunc(members(raw), func(one json.RawMessage) bool {
		var text string
		_ = json.Unmarshal(one, &text)
		start, wild := strings.CutSuffix(text, "*")
		return text == name || (wild && strings.HasPrefix(name, start))
	})
}

func hasAddress(raw json.RawMessage, addr netip.Addr) bool {
	return slices.ContainsFunc(members(raw), func(one json.RawMessage) bool {
		var text string
		if json.Unmarshal(one, &text) == nil {
			return text == addr.String()
		}
		var inside struct {
			Prefix struct {
				Addr netip.Addr
				Len  int
			}
			Range [2]netip.Addr
		}
		if json.Unmarshal(one, &inside) != nil {
			return false
		}
		if first, last := inside.Range[0], inside.Range[1]; first.IsValid() && last.IsValid() {
			return first.Compare(addr) <= 0 && addr.Compare(last) <= 0
		}
		return inside.Prefix.Addr.IsValid() && netip.PrefixFrom(inside.Prefix.Addr, inside.Prefix.Len).Contains(addr)
	})
}
