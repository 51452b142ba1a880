package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/systemd"
	"github.com/keepone-ha/keepone/pkg/status"
)

// maxSkew is the difference of two wall clocks at which logs are still easy to compare. keepone itself
// needs wall clocks only for the dates of certificates. Ceph's monitors warn at 50 ms.
const maxSkew = time.Second

// reportedClock checks a clock by the time in the member's last report. The report's transit time makes the clock
// appear to be behind.
func (e *examination) reportedClock(name core.NodeName) {
	skew, ok := e.facts.Clocks[name]
	if !ok {
		return // no report: another check says so
	}
	problem := ""
	if skew.Abs() > maxSkew {
		direction := "ahead of"
		if skew < 0 {
			direction = "behind"
		}
		problem = fmt.Sprintf("%s %s the leader's: %s; check NTP there (timedatectl)", skew.Abs().Round(100*time.Millisecond), direction, e.skewConsequence())
	}
	e.add(name, "clock", problem, "within "+maxSkew.String()+" of the leader's")
}

// skewConsequence returns the consequence of clock skew for this cluster.
func (e *examination) skewConsequence() string {
	if !e.state.Spec.UsesCeph() {
		return "logs are hard to compare"
	}
	return "Ceph's monitors warn, and logs are hard to compare"
}

// unsyncedError is the estimated error, in microseconds, that the kernel reports when no NTP client has
// set the clock for hours. timedatectl calls a clock with a smaller error synchronised.
const unsyncedError = 16_000_000

// ClockSynced reports whether an NTP client synchronises this node's clock. It returns nil if that is
// unknown. Without systemd this node is a container, which has the clock of its host.
func ClockSynced() *bool {
	if !systemd.Running() {
		return nil
	}
	var state unix.Timex // its zero value changes nothing
	if _, err := unix.Adjtimex(&state); err != nil {
		return nil
	}
	return clockSynced(state)
}

func clockSynced(state unix.Timex) *bool {
	synced := state.Maxerror < unsyncedError
	return &synced
}

// networks reports what a node knows about its connection to the network of each service.
func (e *examination) networks(name core.NodeName) {
	for _, svc := range e.state.Spec.Services {
		l := line{node: name, what: "network of " + string(svc.Name), fine: "its bridge is connected"}
		switch uplink := e.facts.View.UplinkOf(name, svc.Name); {
		case uplink.For == 0: // not reported
		case uplink.Problem == "":
			e.report(l)
		default:
			e.report(l, status.LostNetwork(name, svc.Name, uplink))
		}
	}
}

func (e *examination) ntp() {
	for _, name := range e.state.NodeNames() {
		synced := e.facts.Own[name].ClockSynced
		if synced == nil {
			continue
		}
		problem := ""
		if !*synced {
			problem = "does not synchronise its clock, so " + e.skewConsequence() + ": see timedatectl there, and install chrony if it shows no NTP service"
		}
		e.add(name, "NTP", problem, "synchronises its clock")
	}
}

// addresses checks that each node uses the addresses of the cluster document.
func (e *examination) addresses() {
	for _, name := range e.state.NodeNames() {
		spec, links := e.state.Spec.Node(name), e.facts.Own[name].Links
		if spec == nil || links == nil {
			continue
		}
		l := line{node: name, what: "link addresses", fine: "as in the cluster document"}
		e.report(l, status.LinkMismatches(name, links, spec.Links)...)
	}
}

// watchdog checks that the watchdog of the node file is armed.
func (e *examination) watchdog(name core.NodeName, device string) {
	timeout, problem := e.facts.View.Nodes[name].Watchdog, ""
	if timeout == 0 {
		problem = device + " is not armed, so the node is not reset if it hangs: see journalctl -u keepone-guard"
	}
	e.add(name, "watchdog", problem, fmt.Sprintf("%s is armed with a timeout of %s", device, timeout))
}

// caches shows whether a volume would have its cache on this node. A missing SSD is no problem, since
// not every node needs one.
func (e *examination) caches(ctx context.Context, self core.NodeName, hasGroup func(context.Context, string) error) {
	ctx, cancel := context.WithTimeout(ctx, cacheTimeout)
	defer cancel()
	for _, svc := range e.state.Spec.Services {
		group := svc.Volume.Cache.Group
		if group == "" || !e.state.Spec.MayHold(self, svc.Name) {
			continue
		}
		text := "volume group " + group + " exists"
		if err := hasGroup(ctx, group); err != nil {
			text = "none on this node, the service would be slower here: " + err.Error()
		}
		e.add(self, "cache of "+string(svc.Name), "", text)
	}
}

const (
	shutdownUnit = "keepone-shutdown.service"
	// shutdownTimeout applies to systemd's response on a busy node. It is below the timeout of all the node's checks.
	shutdownTimeout = 15 * time.Second
)

// rebootProblem returns why an orderly reboot of this node would count as its loss, empty if its
// services would be moved first. It returns nil for a witness, which has no services, and without
// systemd.
func rebootProblem(ctx context.Context, self core.NodeName, state core.State) *string {
	if spec := state.Spec.Node(self); !systemd.Running() || spec == nil || spec.Witness {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	active, err := systemd.Active(ctx, shutdownUnit)
	problem := ""
	switch {
	case err != nil && ctx.Err() != nil: // the error names only the connection that was closed
		problem = fmt.Sprintf("systemd has not responded within %s, perhaps because the node is busy: run `keepone doctor` again", shutdownTimeout)
	case err != nil:
		problem = err.Error()
	case !active:
		problem = shutdownUnit + " is not active, so a reboot counts as the loss of the node: run systemctl enable --now keepone-shutdown there"
	}
	return &problem
}

func (e *examination) reboots() {
	for _, name := range slices.Sorted(maps.Keys(e.found)) {
		if problem := e.found[name].Reboot; problem != nil {
			e.add(name, "clean reboot", *problem, shutdownUnit+" is active")
		}
	}
}

// monitors checks that the ceph.conf of each node leads to Ceph after the loss of one monitor.
func (e *examination) monitors() {
	for _, name := range slices.Sorted(maps.Keys(e.found)) {
		if problem := e.found[name].Monitors; problem != nil {
			e.add(name, "Ceph's monitors", *problem, "its ceph.conf finds them after the loss of one")
		}
	}
}

// hostNames checks that each host name resolves to the same addresses on every node that uses it.
func (e *examination) hostNames() {
	hosts := map[string]map[string][]string{} // host → addresses → nodes
	for _, node := range slices.Sorted(maps.Keys(e.found)) {
		for host, addresses := range e.found[node].HostNames {
			if hosts[host] == nil {
				hosts[host] = map[string][]string{}
			}
			hosts[host][addresses] = append(hosts[host][addresses], string(node))
		}
	}
	if len(hosts) == 0 {
		e.add("", "host names", "", "none in use: BMCs and monitors have addresses")
	}
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		e.hostName("host name "+host, hosts[host])
	}
}

// hostName takes the addresses that most nodes see as the right ones. nodes has the nodes by the
// addresses that they see.
func (e *examination) hostName(what string, nodes map[string][]string) {
	answers := slices.SortedFunc(maps.Keys(nodes), func(a, b string) int {
		return cmp.Or(cmp.Compare(len(nodes[b]), len(nodes[a])), cmp.Compare(a, b))
	})
	common := answers[0]
	switch {
	case len(answers) == 1 && !isResolved(common):
		e.add("", what, fmt.Sprintf("resolves to %s on every node: add it to DNS or to each /etc/hosts, or use its address", common), "")
	case len(answers) == 1:
		e.add("", what, "", "resolves to "+common+" on every node")
	case len(nodes[common]) == len(nodes[answers[1]]): // a tie: either may be right
		var all []string
		for _, answer := range answers {
			all = append(all, answer+" on "+strings.Join(nodes[answer], ", "))
		}
		e.add("", what, "resolves to "+strings.Join(all, "; ")+": correct DNS or /etc/hosts there", "")
	default:
		for _, answer := range answers[1:] {
			for _, node := range nodes[answer] {
				e.add(core.NodeName(node), what, fmt.Sprintf("resolves to %s here, and to %s on most nodes: correct its DNS or /etc/hosts", answer, common), "")
			}
		}
	}
}
