package libvirt

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// This file reads what a host provides for VMs.

// Description is what any VM would find on a host.
type Description struct {
	Links
	// Stamp changes with a boot, and with the packages, secrets, settings and mounts on which the start of a VM depends.
	Stamp string
}

// Links are the network interfaces of a host, without those of VMs and containers.
type Links struct {
	All []string
	// Connected lists the Linux bridges that have a port to the outside. OpenNebula creates any other bridge on demand.
	Connected []string
}

// describeHostScript leaves out the mounts that come and go with logins and containers.
const describeHostScript = `ip -o link show | awk '$2 !~ /^(one-[0-9]|vnet|tap|veth)/ {
sub(/[@:].*/, "", $2); print "keepone-link " $2
for (i = 3; i < NF; i++) if ($i == "master") print "keepone-connected " $(i+1) }'
echo "keepone-stamp $({
	cat /proc/sys/kernel/random/boot_id
	stat -L -c '%n %y' /var/lib/dpkg/status /var/lib/rpm /usr/bin /usr/share/OVMF /usr/share/qemu /etc/ceph /etc/ceph/* /etc/hosts \
		/etc/sudoers.d /etc/libvirt/qemu.conf /etc/libvirt/secrets /etc/libvirt/nwfilter
	awk '$2 !~ "^/(run|sys|proc|dev|snap|var/lib/(keepone|lxc))" && $3 !~ /^(overlay|squashfs|tmpfs|nsfs)$/ { print $1, $2, substr($4, 1, 2) }' /proc/mounts
} 2>/dev/null | cksum | cut -d ' ' -f 1)"`

// Describe returns the description of the host.
func (h Host) Describe(ctx context.Context) (Description, error) {
	lines, err := h.script(ctx, describeHostScript)
	found := Description{
		Links: Links{All: marked(lines, "keepone-link "), Connected: marked(lines, "keepone-connected ")},
		Stamp: strings.Join(marked(lines, "keepone-stamp "), ""),
	}
	if err == nil && len(found.All) == 0 {
		err = errors.New("`ip link` lists no interface")
	}
	return found, err
}

// Mount is the file system that contains a file.
type Mount struct {
	Type    string // BlockDevice if the file is one, or a link to one
	Options []string
	// Identity is the file's inode, which is the same on all clients of a shared file system, or the path of the block device.
	Identity string
}

// BlockDevice is the Type of a Mount for a file that needs none.
const BlockDevice = "block"

// IsShared reports whether other hosts can open the file after the loss of this one.
func (m Mount) IsShared() bool {
	if m.IsNFS() {
		server := m.option("addr")
		address, _ := netip.ParseAddr(server) // an invalid one is no loopback address
		return server == "" || (server != m.option("clientaddr") && !address.IsLoopback())
	}
	return slices.Contains([]string{"ceph", "fuse.ceph-fuse", "fuse.glusterfs", "gfs2", "ocfs2"}, m.Type)
}

// IsNFS reports whether the file is on NFS of any version.
func (m Mount) IsNFS() bool { return m.Type == "nfs" || m.Type == "nfs4" }

// KeepsLocks reports whether the server would keep the locks of a dead host. Version 3 of NFS has no lease.
func (m Mount) KeepsLocks() bool {
	hasLocalLocks := slices.Contains(m.Options, "nolock") || m.option("local_lock") == "all" || m.option("local_lock") == "posix"
	return m.Type == "nfs" && !hasLocalLocks
}

func (m Mount) option(name string) string {
	return strings.Join(marked(m.Options, name+"="), "")
}

const mountsScript = `for f in %s; do
if [ -b "$f" ]; then
	case $f in /dev/*) ;; *) f=$(readlink "$f") ;; esac
	echo "keepone-mount $f ` + BlockDevice + `"
else
	echo "keepone-mount $(stat -L -c %%i "$f" 2>/dev/null) $(findmnt -nro FSTYPE,OPTIONS -T "$f" | tail -1)"
fi; done`

// Mounts returns the file system of each file. That of a missing file has no Type.
func (h Host) Mounts(ctx context.Context, files []string) (map[string]Mount, error) {
	all := map[string]Mount{}
	for some := range slices.Chunk(files, describedAtOnce) {
		lines, err := h.script(ctx, fmt.Sprintf(mountsScript, shell.Join(some...)))
		if err != nil {
			return nil, fmt.Errorf("read the mounts: %w", err)
		}
		found := marked(lines, "keepone-mount ")
		if len(found) != len(some) {
			return nil, fmt.Errorf("read the mounts: got %d for %d files", len(found), len(some))
		}
		for i, line := range found {
			identity, rest, _ := strings.Cut(line, " ")
			kind, options, _ := strings.Cut(rest, " ")
			all[some[i]] = Mount{Type: kind, Options: strings.Split(options, ","), Identity: identity}
		}
	}
	return all, nil
}

const resolveScript = `for name in %s; do
getent ahosts "$name" | while read -r address rest; do echo "keepone-address $address $name"; done; done`

// Resolve returns the addresses that some names have on the host. An unknown name has none.
func (h Host) Resolve(ctx context.Context, names []string) (map[string][]netip.Addr, error) {
	if len(names) == 0 {
		return nil, nil
	}
	lines, err := h.script(ctx, fmt.Sprintf(resolveScript, shell.Join(names...)))
	if err != nil {
		return nil, fmt.Errorf("resolve %s: %w", names[0], err)
	}
	all := map[string][]netip.Addr{}
	for _, line := range marked(lines, "keepone-address ") {
		text, name, _ := strings.Cut(line, " ")
		if address, err := netip.ParseAddr(text); err == nil && !slices.Contains(all[name], address) {
			all[name] = append(all[name], address)
		}
	}
	return all, nil
}
