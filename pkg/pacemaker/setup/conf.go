package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Conf is a section of a corosync.conf.
type Conf struct {
	Name     string
	Values   map[string]string
	Sections []Conf
}

// ParseConf reads a corosync.conf.
func ParseConf(text []byte) (Conf, error) {
	stack := []Conf{{Values: map[string]string{}}}
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		line = strings.TrimSpace(line)
		last := &stack[len(stack)-1]
		if line == "" || line[0] == '#' {
			continue
		}
		if name, ok := strings.CutSuffix(line, "{"); ok {
			if len(stack) > maxDepth {
				return Conf{}, fmt.Errorf("read corosync.conf: line %d: more than %d nested sections", n, maxDepth)
			}
			stack = append(stack, Conf{Name: strings.TrimSpace(name), Values: map[string]string{}})
			continue
		}
		if line == "}" {
			if len(stack) == 1 {
				return Conf{}, fmt.Errorf("read corosync.conf: line %d: } without {", n)
			}
			outer := &stack[len(stack)-2]
			outer.Sections = append(outer.Sections, *last)
			stack = stack[:len(stack)-1]
			continue
		}
		key, value, ok := strings.Cut(line, ":")
		if !ok {
			return Conf{}, fmt.Errorf("read corosync.conf: line %d: neither a section nor key: value", n)
		}
		last.Values[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	if len(stack) > 1 {
		return Conf{}, errors.New("read corosync.conf: } is missing at the end")
	}
	return stack[0], nil
}

// sameNode reports whether two names refer to the same node, such as n1 and n1.example.org.
func sameNode(a, b string) bool { return core.NodeFromHostName(a) == core.NodeFromHostName(b) }

// maxDepth is the number of nested sections that ParseConf accepts. corosync uses fewer.
const maxDepth = 8

// section returns the first section with that name, or an empty one.
func (c Conf) section(name string) Conf {
	for _, s := range c.Sections {
		if s.Name == name {
			return s
		}
	}
	return Conf{}
}

// Differs lists how a corosync.conf differs from the setup. Node IDs and the cluster's name may differ, because they
// can't change while corosync runs.
func (c Corosync) Differs(ctx context.Context, have Conf) []string {
	var out []string
	say := func(format string, args ...any) { out = append(out, "corosync.conf: "+fmt.Sprintf(format, args...)) }
	totem := have.section("totem")
	for _, want := range [][2]string{
		{"transport", "knet"},
		{"token", strconv.FormatInt(c.Token.Milliseconds(), 10)},
		{"token_coefficient", "0"},
		{"consensus", strconv.FormatInt(c.Consensus.Milliseconds(), 10)},
	} {
		switch got := totem.Values[want[0]]; {
		case got == "" && want[0] == "transport": // knet is the default
		case got == "":
			say("totem %s is not set: it must be %s", want[0], want[1])
		case got != want[1]:
			say("totem %s is %s: it must be %s", want[0], got, want[1])
		}
	}
	for _, want := range []string{"crypto_cipher", "crypto_hash"} {
		// secauth only changes the defaults of these keys.
		if got := totem.Values[want]; got == "none" || (got == "" && totem.Values["secauth"] != "on") {
			say("totem %s is not set: any machine on the links could send messages as a node", want)
		}
	}
	if got := have.section("quorum").Values["provider"]; got != "corosync_votequorum" {
		say("quorum provider is %q: it must be corosync_votequorum", got)
	}
	return slices.Concat(out, c.membersDiffer(ctx, have.section("nodelist")), votesDiffer(have))
}

// votesDiffer names each node without which the others would have no quorum, because the votes are unequal or too many are
// expected. It leaves the votes of a cluster with a quorum device to the status, which knows the device's algorithm.
func votesDiffer(conf Conf) []string {
	const enoughNodes = 3
	nodes := conf.section("nodelist").Sections
	quorum := conf.section("quorum")
	if len(nodes) < enoughNodes || quorum.section("device").Name != "" {
		return nil
	}
	votesOf := func(node Conf) int {
		if votes, err := strconv.Atoi(node.Values["quorum_votes"]); err == nil {
			return votes
		}
		return 1
	}
	total := 0
	for _, node := range nodes {
		total += votesOf(node)
	}
	configured, _ := strconv.Atoi(quorum.Values["expected_votes"])
	expected := max(total, configured)
	var out []string
	for _, node := range nodes {
		if left := total - votesOf(node); left <= expected/2 {
			out = append(out, fmt.Sprintf("corosync.conf: without %s the other nodes have %d of %d votes, which is no quorum: remove quorum_votes and expected_votes",
				node.Values["name"], left, expected))
		}
	}
	return out
}

func (c Corosync) membersDiffer(ctx context.Context, list Conf) []string {
	var out []string
	say := func(format string, args ...any) { out = append(out, "corosync.conf: "+fmt.Sprintf(format, args...)) }
	for _, m := range c.Members {
		i := slices.IndexFunc(list.Sections, func(s Conf) bool { return sameNode(s.Values["name"], m.Name) })
		if i < 0 {
			say("node %s is missing", m.Name)
			continue
		}
		for n, link := range m.Links {
			key := fmt.Sprintf("ring%d_addr", n)
			if got := list.Sections[i].Values[key]; got == "" {
				say("node %s has no %s: it must be %s", m.Name, key, link)
			} else if !resolvesTo(ctx, got, link) {
				say("node %s has %s %s: it must be %s", m.Name, key, got, link)
			}
		}
	}
	for _, s := range list.Sections {
		name := s.Values["name"]
		if s.Name == "node" && !slices.ContainsFunc(c.Members, func(m Member) bool { return sameNode(name, m.Name) }) {
			say("node %s is not in the cluster document", or(name, "without a name"))
		}
	}
	return out
}

// resolveTimeout is for a host name in the list of nodes.
const resolveTimeout = 5 * time.Second

// resolvesTo reports whether an address or a host name, which pcs writes, means only that link among the addresses of its family.
func resolvesTo(ctx context.Context, host string, link netip.Addr) bool {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	family := "ip6"
	if link.Is4() {
		family = "ip4"
	}
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, family, host) // none with an error
	return len(addresses) > 0 && !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return a.Unmap() != link })
}

// Runs lists how the timing in use differs from the setup. corosync may not have read its file
// again.
func (c Corosync) Runs(token, consensus time.Duration) []string {
	if token == c.Token && consensus == c.Consensus {
		return nil
	}
	return []string{fmt.Sprintf("corosync uses token %d and consensus %d: it must be %d and %d; `corosync-cfgtool -R` makes it read its file again",
		token.Milliseconds(), consensus.Milliseconds(), c.Token.Milliseconds(), c.Consensus.Milliseconds())}
}
