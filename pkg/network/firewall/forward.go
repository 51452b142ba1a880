package firewall

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// forwardEvery is the age at which the rules are read again.
const forwardEvery = 20 * time.Second

// Forwards finds out whether the firewall drops what crosses a bridge, as the FORWARD policy of Docker does if the
// kernel module br_netfilter is loaded. The address of a container behind the bridge then still responds to ARP.
// Its zero value works, also for several goroutines.
//
// It reads the rules and sends no packet. A lost packet would not show that all connections are
// dropped: the rules may allow just the clients and ports that matter. And on a node without the
// container, a packet would need the service's address and a new port of the bridge, which with STP
// changes the topology of the network.
type Forwards struct {
	Host Host
	Sys  string // "": /sys
	Proc string // "": /proc

	mu    sync.Mutex
	read  time.Time
	all   bool // rules has those for routed packets too
	rules ruleset
	err   error
}

// Drops returns which chain drops every new TCP connection to an IPv4 address behind the bridge, or "".
// A rule with a condition that keepone does not know may let some pass, so that it counts as open.
func (f *Forwards) Drops(ctx context.Context, bridge string, to netip.Addr) (string, error) {
	return f.drops(ctx, bridge, to, f.filtersBridge(bridge))
}

// DropsTagged is like Drops, for packets that arrive at a VLAN-aware bridge with a tag. br_netfilter ignores those by
// default.
func (f *Forwards) DropsTagged(ctx context.Context, bridge string, to netip.Addr) (string, error) {
	filtersTagged := isEnabled(filepath.Join(cmp.Or(f.Proc, "/proc"), "sys/net/bridge/bridge-nf-filter-vlan-tagged"))
	return f.drops(ctx, bridge, to, filtersTagged && f.filtersBridge(bridge))
}

func (f *Forwards) drops(ctx context.Context, bridge string, to netip.Addr, asRouted bool) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	lacksRoutedRules := asRouted && !f.all
	if time.Since(f.read) >= forwardEvery || lacksRoutedRules {
		list := []string{"nft", "-j", "list", "ruleset"}
		if !asRouted { // a host of many containers may have thousands of other rules
			list = append(list, "bridge")
		}
		f.rules, f.err = f.Host.rules(ctx, list...)
		f.read, f.all = time.Now(), asRouted
	}
	if f.err != nil {
		return "", f.err
	}
	return f.rules.dropsBridged(bridged{bridge: bridge, to: to, asRouted: asRouted}), nil
}

// rules reads the kernel's rules. Without the program nft there are none that keepone could read.
func (h Host) rules(ctx context.Context, list ...string) (ruleset, error) {
	text, err := h.call(ctx, list...)
	if errors.Is(err, exec.ErrNotFound) {
		return ruleset{}, nil
	}
	if err != nil {
		return ruleset{}, fmt.Errorf("read the firewall's rules: %w", err)
	}
	rules, err := parseRules([]byte(text))
	if err != nil {
		return ruleset{}, err
	}
	h.addConnectionStates(ctx, rules)
	return rules, nil
}

// ClosedByUFW returns the addresses behind a bridge that ufw cuts off once the kernel filters bridges. OpenNebula's package for
// KVM hosts enables that, possibly later.
func (h Host) ClosedByUFW(ctx context.Context, bridge string, addresses []netip.Addr) ([]netip.Addr, error) {
	if h.tool(ctx) != UFW {
		return nil, nil
	}
	rules, err := h.rules(ctx, "nft", "-j", "list", "ruleset")
	if err != nil {
		return nil, err
	}
	var closed []netip.Addr
	for _, addr := range addresses {
		if addr.Is4() && rules.dropsBridged(bridged{bridge: bridge, to: addr, asRouted: true}) != "" {
			closed = append(closed, addr)
		}
	}
	return closed, nil
}

// OpenRoutes makes ufw pass all packets to and from an address behind a bridge, now and after later boots. It can be repeated.
func (h Host) OpenRoutes(ctx context.Context, addr netip.Addr) error {
	for _, direction := range []string{"to", "from"} {
		if _, err := h.call(ctx, "ufw", "route", "allow", direction, addr.String()); err != nil {
			return fmt.Errorf("open the firewall for %s: %w", addr, err)
		}
	}
	return nil
}

// filtersBridge reports whether br_netfilter passes a bridge's IPv4 packets through the rules for routed
// ones.
func (f *Forwards) filtersBridge(bridge string) bool {
	return isEnabled(filepath.Join(cmp.Or(f.Proc, "/proc"), "sys/net/bridge/bridge-nf-call-iptables")) ||
		isEnabled(filepath.Join(cmp.Or(f.Sys, "/sys"), "class/net", bridge, "bridge/nf_call_iptables"))
}

// isEnabled reports whether a setting of the kernel exists and is 1.
func isEnabled(path string) bool {
	text, err := os.ReadFile(path)
	return err == nil && strings.TrimSpace(string(text)) == "1"
}

// bridged is the first IPv4 packet of a TCP connection that crosses a bridge. Its source and port may be
// any.
type bridged struct {
	bridge   string
	to       netip.Addr
	asRouted bool // the rules for routed packets apply too
}

// outcomes is the set of what may happen to such packets in a chain.
type outcomes uint8

const (
	accepted outcomes = 1 << iota
	dropped
	undecided
)

// dropsBridged returns the first chain that lets none of the packets pass, or "".
func (r ruleset) dropsBridged(p bridged) string {
	for _, base := range r.forwards {
		routed := base.Family == "ip" || base.Family == "inet"
		if base.Family != "bridge" && !(routed && p.asRouted) {
			continue
		}
		found := r.outcomes(base.Family+" "+base.Table+" ", base.Name, p, 0)
		if found&undecided != 0 && base.Policy != "drop" {
			found |= accepted
		}
		if found&accepted == 0 {
			return fmt.Sprintf("chain %s of table %s %s", base.Name, base.Family, base.Table)
		}
	}
	return ""
}

// outcomes follows all ways through a chain.
func (r ruleset) outcomes(table, name string, p bridged, level int) outcomes {
	if level > deepest {
		return accepted
	}
	var found outcomes
	for _, rule := range r.chains[table+name] {
		applies, verdict, target := p.evaluate(rule, strings.HasPrefix(table, "bridge "))
		if applies == no {
			continue
		}
		var then outcomes
		switch verdict {
		case "accept", "queue", "vmap":
			then = accepted
		case "drop", "reject":
			then = dropped
		case "return":
			then = undecided
		case "jump", "goto":
			then = r.outcomes(table, target, p, level+1)
		default:
			continue
		}
		returnsFromJump := verdict == "jump" && then&undecided != 0
		goesOn := applies == maybe || verdict == "vmap" || returnsFromJump
		if verdict == "jump" {
			then &^= undecided
		}
		found |= then
		if !goesOn {
			return found
		}
	}
	return found | undecided
}

// answer is the result of evaluating a condition.
type answer uint8

const (
	no answer = iota
	maybe
	yes
)

// evaluate returns whether a rule applies, and what it then does.
func (p bridged) evaluate(rule []statement, inBridge bool) (applies answer, verdict, target string) {
	applies = yes
	for _, part := range rule {
		for kind, value := range part {
			switch kind {
			case "match":
				applies = min(applies, p.matches(value, inBridge))
			case "xt", "limit":
				applies = min(applies, maybe)
			case "accept", "drop", "reject", "return", "queue", "vmap":
				verdict = kind
			case "jump", "goto":
				var to struct{ Target string }
				_ = json.Unmarshal(value, &to)
				verdict, target = kind, to.Target
			}
		}
	}
	return applies, verdict, target
}

func (p bridged) matches(raw json.RawMessage, inBridge bool) answer {
	var m match
	if json.Unmarshal(raw, &m) != nil || slices.ContainsFunc(members(m.Right), isReference) {
		return maybe
	}
	var is bool
	switch payload := m.Left.Payload; {
	case payload.Protocol == "ether" && payload.Field == "type", m.Left.Meta.Key == "protocol":
		is = hasName(m.Right, "ip")
	case payload.Protocol == "ip" && payload.Field == "daddr":
		is = hasAddress(m.Right, p.to)
	case payload.Protocol == "ip6", payload.Protocol == "udp", payload.Protocol == "arp":
		return no
	case m.Left.Meta.Key == "l4proto", payload.Protocol == "ip" && payload.Field == "protocol":
		is = hasName(m.Right, "tcp")
	case m.Left.Meta.Key == "nfproto":
		is = hasName(m.Right, "ipv4")
	case m.Left.Meta.Key == "ibrname", m.Left.Meta.Key == "obrname",
		!inBridge && slices.Contains([]string{"iif", "iifname", "oif", "oifname"}, m.Left.Meta.Key):
		is = hasName(m.Right, p.bridge)
	case m.Left.Ct.Key == "state":
		is = hasName(m.Right, "new")
	default:
		return maybe
	}
	if is != (m.Op == "!=") {
		return yes
	}
	return no
}

// isReference reports whether an operand is a named set, or a number that stands for a name.
func isReference(raw json.RawMessage) bool {
	text := strings.TrimSpace(string(raw))
	isNumber := text != "" && text[0] >= '0' && text[0] <= '9'
	return isNumber || strings.HasPrefix(text, `"@`)
}
