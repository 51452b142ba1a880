package assess

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

const (
	// loginsAtOnce stays below the 10 sessions that sshd allows on one connection.
	loginsAtOnce = 8
	// minNodes is the size of the smallest cluster that survives the loss of a node.
	minNodes = 3
)

// host is a KVM host with what it has shown.
type host struct {
	oned.Offer
	failure   error // why it has shown nothing
	system    string
	canBeNode bool
	hasBMC    bool
	machine   core.NodeSpec // by which Ceph's daemons on it are found

	ceph      CephOutcome
	cephStops string
}

// hostScript prints a key and a value in each line. SMBIOS describes a BMC in an entry of type 38.
const hostScript = `. /etc/os-release
echo "keepone-system $PRETTY_NAME"
echo "keepone-release $ID $VERSION_ID"
echo "keepone-name $(uname -n)"
ip -o address show scope global | awk '{ print "keepone-address " $4 }'
for path in /dev/ipmi0 /sys/firmware/dmi/entries/38-0; do [ ! -e $path ] || echo "keepone-bmc yes"; done`

// onHost runs a script on a host, as OpenNebula's drivers do. The options keep ssh from writing to oneadmin's home directory, or
// staying in the background. timeout stops it also if the connection to the front-end is lost.
func (a *assessment) onHost(ctx context.Context, name, script string) ([]byte, error) {
	login := ssh.AsOneadmin(name, script, "ControlPath=none", "UpdateHostKeys=no")
	timeout := 25 * time.Second
	if deadline, has := ctx.Deadline(); has {
		timeout = max(timeout, time.Until(deadline))
	}
	out, err := a.front.Run(ctx, append([]string{"timeout", fmt.Sprintf("%.0f", timeout.Seconds())}, login...)...)
	return []byte(out), err
}

func (a *assessment) reach(name string) libvirt.Host {
	return libvirt.Host{Run: libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) { return a.onHost(ctx, name, script) })}
}

// inspectHosts logs in to each KVM host.
func (a *assessment) inspectHosts(ctx context.Context, offers []oned.Offer) {
	turns := make(chan struct{}, loginsAtOnce)
	var logins sync.WaitGroup
	for _, offer := range offers {
		if !offer.HasLibvirt() {
			continue
		}
		h := &host{Offer: offer, ceph: CephUnknown}
		a.hosts = append(a.hosts, h)
		turns <- struct{}{}
		logins.Go(func() {
			defer func() { <-turns }()
			h.failure = a.inspectHost(ctx, h)
		})
	}
	logins.Wait()
	for _, h := range a.hosts {
		if h.failure == nil {
			continue
		}
		text := fmt.Sprintf("the host %s, because oneadmin can't log in there from the front-end: %v. No VM is counted to restart there", h.Name, h.failure)
		if h.State == oned.HostOffline { // its operator has switched it off
			a.Unchecked = append(a.Unchecked, text)
		} else {
			a.missed("%s", text)
		}
	}
}

func (a *assessment) inspectHost(ctx context.Context, h *host) error {
	lines, err := a.reach(h.Name).Script(ctx, hostScript)
	if err != nil {
		return errors.New(strings.TrimSuffix(err.Error(), "."))
	}
	h.parse(lines)
	return nil
}

// parse reads the output of hostScript. A login may print other lines.
func (h *host) parse(lines []string) {
	for _, line := range lines {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch key {
		case "keepone-system":
			h.system = value
		case "keepone-release":
			h.canBeNode = isSupported(value)
		case "keepone-name":
			h.machine.Name = core.NodeFromHostName(value)
		case "keepone-bmc":
			h.hasBMC = true
		case "keepone-address":
			if prefix, err := netip.ParsePrefix(value); err == nil {
				h.machine.Links = append(h.machine.Links, prefix.Addr())
			}
		}
	}
}

// isSupported reports whether keepone's package runs on a release, such as "debian 12".
func isSupported(release string) bool {
	distribution, version, _ := strings.Cut(release, " ")
	first, _, _ := strings.Cut(version, ".")
	major, _ := strconv.Atoi(first) // 0 for a rolling release
	oldest, isKnown := map[string]int{"debian": 12, "ubuntu": 24}[distribution]
	return isKnown && major >= oldest
}

// checkNodes adds what the hosts lack to form a cluster.
func (a *assessment) checkNodes() {
	var unsupported, withoutBMC []string
	candidates := 0
	for _, h := range a.hosts {
		if h.failure == nil && !h.canBeNode {
			unsupported = append(unsupported, h.Name)
		} else {
			candidates++
		}
		if h.failure == nil && !h.hasBMC {
			withoutBMC = append(withoutBMC, h.Name)
		}
	}
	if candidates < minNodes {
		a.Obstacles = append(a.Obstacles, fmt.Sprintf("keepone needs %d machines with Debian 12 or Ubuntu 24.04 or later as its nodes, and the KVM hosts "+
			"provide %d. Add machines, which need not run VMs. With two nodes, a small third machine is enough as a witness", minNodes, candidates))
	}
	if len(unsupported) > 0 {
		a.Notes = append(a.Notes, "These hosts can't be nodes because of their operating system, but keepone can protect their VMs as those of standalone hosts: "+
			terminal.Names(unsupported, "and")+".")
	}
	if len(withoutBMC) > 0 {
		a.Notes = append(a.Notes, "No BMC was found in "+terminal.Names(withoutBMC, "and")+". Without another fence device, such as a switched PDU, only VMs "+
			"that are entirely on Ceph restart after the loss of such a host, and only after a minute.")
	}
}
