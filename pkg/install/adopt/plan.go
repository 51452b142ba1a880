package adopt

import (
	"fmt"
	"net/netip"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
)

// minSystemd is the first systemd that runs in a container on a node with cgroup v2 alone.
const minSystemd = 233

// Plan is what an adoption will do with the old machine and the container.
type Plan struct {
	Refusals []string // why the front-end can't be adopted, and what to do
	Notes    []string // what the operator should know before the switch
	Stop     []string // units of the front-end: they stop on the old machine and run in the container
	Mask     []string // units that do not start in the container
	Exclude  []string // rsync's filter rules
	Yield    []netip.Addr
	Bind     []Mount  // folders of the copy that are mounted at a second place of the container
	Bytes    uint64   // to copy
	Enable   []string // units that are disabled on the old machine, and start in the container

	ownName   string // to add to /etc/hosts in the container; empty: none
	loginHome string // has the adoption's key, which the container must not accept

	zone     *Zone        // nil for a single front-end
	members  []member     // in the order of zone.Servers
	isServer bool         // the plan is that of a member
	floating []netip.Addr // those of Yield that a hook adds, and that an undo therefore does not
}

// withoutCopy lists what the container does not need, or what keepone writes there.
var withoutCopy = []string{
	"/proc/*", "/sys/*", "/dev/*", "/run/*", "/tmp/*", "/lost+found", "/boot/*", "/lib/modules/*", "/usr/lib/modules/*", "/lib/firmware/*", "/usr/lib/firmware/*",
	"/etc/fstab", "/etc/resolv.conf", "/etc/keepone-adopt", sudoersFile, "/etc/systemd/system/keepone-adopt*", "/etc/systemd/system/*/keepone-adopt*",
}

// diskTypes are the file systems that belong to one machine, and are copied.
var diskTypes = []string{"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "jfs", "reiserfs", "bcachefs", "vfat", "exfat", "ntfs3", "overlay"}

// datastores is OpenNebula's default folder for images and running guests.
const datastores = "/var/lib/one/datastores"

// MakePlan returns how to adopt the front-end as a service. skipStores leaves out the images.
func MakePlan(f Front, service core.ServiceSpec, skipStores bool) Plan {
	var p Plan
	p.Refusals = append(refuseMachine(f), refuseFront(f)...)
	p.addresses(f, service)
	p.database(f, service)
	p.refuseDatabaseServer(f)
	if f.ResolverOfNode && f.hasNoCluster {
		p.note("%s uses only a local name server, so the container would use the name servers of a node.", f.Host)
	} else if f.Resolver == "" {
		p.refuse("%s uses only a local name server, which the container would not have, and this node has no usable one either. Add one to "+
			"/etc/resolv.conf of either machine, such as: nameserver 10.0.0.1", f.Host)
	} else if f.ResolverOfNode {
		p.note("%s uses only a local name server. The container will use the name servers of this node: %s. Names that only the local server resolves must be in %[1]s's /etc/hosts.",
			f.Host, strings.Join(strings.Fields(strings.ReplaceAll(f.Resolver, "nameserver", "")), ", "))
	}
	p.ownName = f.unlistedName
	p.loginHome = f.loginHome
	p.units(f)
	p.noteJobs(f)
	p.refuseNeededAddresses(f)
	p.files(f, skipStores)
	p.shares(f, service)
	return p
}

func (p *Plan) refuse(format string, args ...any) {
	p.Refusals = append(p.Refusals, fmt.Sprintf(format, args...))
}

func (p *Plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// refuseMachine returns the reasons why the adoption can't control this machine through its systemd.
func refuseMachine(f Front) []string {
	var p Plan
	if f.User != "0" {
		p.refuse("the login on %s is not root, and can't use sudo without a password. keepone must read the whole system and stop services, "+
			"and must be able to continue unattended after a reboot. Use root@HOST, or run this there: %s. "+
			"keepone removes that file at the end of the adoption, and does not copy it", f.Host, sudoersCommand)
	}
	if f.Greeting != "" {
		p.refuse("the login shell on %s prints %q before each command, which rsync mistakes for data. Add this line at the top of .bashrc there: "+
			"case $- in *i*) ;; *) return ;; esac", f.Host, f.Greeting)
	}
	switch {
	case f.Init != "systemd" || f.Systemd == 0:
		p.refuse("%s does not run systemd, which is needed to stop and start the front-end: install a container and move the front-end as described in "+
			"how-to/adopt.md, \"Import an LXC container\"", f.Host)
	case f.Systemd < minSystemd:
		p.refuse("%s has systemd %d, which does not run in a container on a node with cgroup v2: upgrade its release first (systemd %d or later)", f.Host, f.Systemd, minSystemd)
	}
	own := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	if f.Architecture != own && !f.hasNoCluster {
		p.refuse("%s has a %s processor, and this node %s: its programs do not run here", f.Host, f.Architecture, own)
	}
	if len(f.Missing) > 0 {
		p.refuse("install on %s: %s", f.Host, strings.Join(f.Missing, ", "))
	}
	return p.Refusals
}

// refuseFront returns why this front-end can't be adopted as it is now.
func refuseFront(f Front) []string {
	var p Plan
	if !f.HasOned {
		p.refuse("%s has no OpenNebula front-end: /etc/one/oned.conf is missing or empty", f.Host)
	}
	if address, _ := netip.ParseAddr(f.listenAddress); address.IsLoopback() {
		p.refuse("oned on %s listens only on %s, and the adoption compares its objects at the new address. "+
			"Set LISTEN_ADDRESS = \"0.0.0.0\" in %s until the adoption is finished", f.Host, address, onedConfPath)
	}
	if f.ServerID >= 0 && !f.surveyed {
		p.refuse("%s is server %d of an OpenNebula HA zone, whose other servers were not inspected", f.Host, f.ServerID)
	}
	if f.ServerID < 0 && f.inZone {
		p.refuse("oned on %s runs as a server of an HA zone, but %s has no SERVER_ID. Restore the SERVER_ID to adopt the zone, or restart OpenNebula", f.Host, onedConfPath)
	}
	if len(f.Backups) > 0 {
		p.refuse("a database backup is running on %s: %s. Wait until it finishes", f.Host, strings.Join(f.Backups, ", "))
	}
	return p.Refusals
}

func isLoopback(host string) bool {
	address, err := netip.ParseAddr(host)
	return err == nil && address.IsLoopback()
}

// addresses decides which addresses move from the old machine to the container.
func (p *Plan) addresses(f Front, service core.ServiceSpec) {
	var own []netip.Addr
	for _, prefix := range service.Network.Addresses {
		own = append(own, prefix.Addr())
		if f.has(prefix.Addr()) || slices.Contains(f.floating, prefix.Addr()) {
			p.Yield = append(p.Yield, prefix.Addr())
		}
	}
	if f.hasNoCluster {
		p.note("If the front-end is to keep its address, %s needs a second one during the adoption.", f.Host)
		return
	}
	if slices.Contains(f.floating, f.SSH) {
		p.refuse("the SSH connection uses %s, the floating address of the zone: connect to an address of %s itself, such as %s",
			f.SSH, f.Host, strings.Join(f.OtherAddresses(f.floating), " or "))
		return
	}
	if len(p.Yield) == 0 {
		p.note("The front-end gets a new address: %s. Hosts, guests and users that use the address of %s must be changed.", phrase.List(own), f.Host)
		return
	}
	if !slices.Contains(p.Yield, f.SSH) {
		p.note("%s gives %s to the service, and stays reachable at %s.", f.Host, phrase.List(p.Yield), f.SSH)
		return
	}
	others := f.OtherAddresses(p.Yield)
	if len(others) > 0 {
		p.refuse("the SSH connection uses %s, which the service takes over: connect to another address of %s, such as %s", f.SSH, f.Host, strings.Join(others, " or "))
		return
	}
	p.refuse("the SSH connection uses %s, which the service takes over, and %s has no other address. Give it a second one, also in its network "+
		"configuration, and connect to that: ip address add ADDRESS dev %s", f.SSH, f.Host, f.device(f.SSH))
}

func (f Front) device(address netip.Addr) string {
	for _, a := range f.Addresses {
		if a.Prefix.Addr() == address {
			return a.Device
		}
	}
	return "DEVICE"
}

// files decides what is copied.
func (p *Plan) files(f Front, skipStores bool) {
	for _, pattern := range withoutCopy {
		p.Exclude = append(p.Exclude, "- "+pattern)
	}
	for _, unit := range p.Mask {
		p.Exclude = append(p.Exclude, "- "+literal("/etc/systemd/system/"+unit))
	}
	for _, file := range faststart.Boot() {
		p.Exclude = append(p.Exclude, "- "+file.Path)
	}
	for _, file := range f.Swap {
		p.Exclude = append(p.Exclude, "- "+literal(file))
	}
	if skipStores {
		for _, location := range f.locations() {
			p.Exclude = append(p.Exclude, "- "+wildcards.ReplaceAllString(location, `\$0`)+"/*")
		}
		p.note("The datastores below %s are not copied: mount or copy them there before guests are started.", strings.Join(f.locations(), " and "))
	}
	for _, m := range f.Mounts {
		if m.SameAs != "" && !isNeverCopied(m.Path) { // copied once, and mounted again
			p.Exclude = append(p.Exclude, "- "+wildcards.ReplaceAllString(m.Path, `\$0`)+"/*")
			p.Bind = append(p.Bind, m)
			continue
		}
		local := slices.Contains(diskTypes, m.Type)
		if m.Path == "/" || (local && !isNeverCopied(m.Path)) {
			p.Bytes += m.Used
			continue
		}
		if isNeverCopied(m.Path) {
			continue
		}
		p.Exclude = append(p.Exclude, "- "+wildcards.ReplaceAllString(m.Path, `\$0`)+"/*")
	}
	if skipStores {
		for _, store := range f.Stores {
			p.Bytes -= min(p.Bytes, store.Bytes)
		}
	}
}

// isNeverCopied reports whether a path is in a folder that is never copied.
func isNeverCopied(at string) bool {
	for _, dir := range []string{"/proc", "/sys", "/dev", "/run", "/tmp", "/boot"} {
		if below(at, dir) {
			return true
		}
	}
	return false
}

var wildcards = regexp.MustCompile(`[*?[\\]`)

// literal returns a path as a filter rule. rsync reads a backslash as an escape only if the rule
// has a wildcard.
func literal(at string) string {
	if !strings.ContainsAny(at, `*?[`) {
		return at
	}
	return wildcards.ReplaceAllString(at, `\$0`)
}
