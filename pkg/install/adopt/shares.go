package adopt

import (
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// Sharing is what inspect.sh finds about the old machine's part in shared datastores.
type Sharing struct {
	Stores  []string // the directories of the datastores, with symbolic links resolved
	Exports []string // directories that the machine exports by NFS
	AutoNFS bool     // a datastore has NFS_AUTO_ENABLE
}

func parseSharing(s sections) Sharing {
	sharing := Sharing{Stores: s["stores"], AutoNFS: len(s["auto-nfs"]) > 0}
	for _, line := range s["exports"] { // of /var/lib/nfs/etab: one for each directory and client
		if dir := unescape(strings.Fields(line)[0]); !slices.Contains(sharing.Exports, dir) {
			sharing.Exports = append(sharing.Exports, dir)
		}
	}
	return sharing
}

// The file systems whose contents are not copied, because no front-end can have stored anything there.
var (
	// kernelTypes show the machine itself.
	kernelTypes = []string{
		"proc", "sysfs", "devtmpfs", "devpts", "cgroup", "cgroup2", "rpc_pipefs", "nfsd", "binfmt_misc", "autofs", "securityfs", "debugfs", "tracefs",
		"configfs", "fusectl", "mqueue", "hugetlbfs", "bpf", "pstore", "efivarfs", "nsfs", "selinuxfs",
		"fuse.lxcfs", "fuse.gvfsd-fuse", "fuse.portal", "fuse.vmware-vmblock",
	}
	// volatileTypes are empty after a boot, or show an image file or a disc.
	volatileTypes = []string{"tmpfs", "ramfs", "squashfs", "erofs", "iso9660", "udf", "fuse.snapfuse", "fuse.squashfuse"}
)

// isShare reports whether other machines may use a file system too. That is assumed of every type that is not known.
func isShare(m Mount) bool {
	isKnown := slices.Contains(diskTypes, m.Type) || slices.Contains(kernelTypes, m.Type) || slices.Contains(volatileTypes, m.Type)
	isBelowRoot := m.Path != "" && m.Path != "/"
	return !isKnown && isBelowRoot && !isNeverCopied(m.Path)
}

// volatile names the file systems that are neither copied nor shared, and refuses one that contains data of the front-end.
func (p *Plan) volatile(f Front) {
	var paths []string
	for _, m := range f.Mounts {
		if !slices.Contains(volatileTypes, m.Type) || m.Path == "/" || isNeverCopied(m.Path) {
			continue
		}
		paths = append(paths, m.Path)
		if slices.ContainsFunc(append(f.stores(), f.databaseFiles()), func(data string) bool { return f.mountOf(data).Path == m.Path }) {
			p.refuse("%s has a datastore or its database on the %s at %s, which is not copied. Move it to a disk or a share", f.Host, m.Type, m.Path)
		}
	}
	if len(paths) > 0 {
		p.note("These file systems are in memory or in image files, and are empty folders in the container: %s.", strings.Join(paths, ", "))
	}
}

// shares refuses a front-end that would not find its datastores in the container, or would find a copy of them.
func (p *Plan) shares(f Front, service core.ServiceSpec) {
	if exported := f.exportedStores(); len(exported) > 0 {
		p.refuse("%s is itself the NFS server of its datastores: it exports %s. The NFS server does not move into the container, so the hosts would keep "+
			"using the images on %[1]s, while the front-end changes a copy. Move the datastores to an NFS server on another machine, mount them from there "+
			"on the hosts and on %[1]s, and remove the export", f.Host, strings.Join(exported, ", "))
	}
	var sections []string
	for _, m := range f.Mounts {
		switch {
		case m.Type == "autofs" && f.awaitsAutomounter(m):
			p.refuse("a datastore is below %s on %s, which its automounter could not mount: check the share's server, and repeat the command", m.Path, f.Host)
		case !isShare(m):
		case f.servesItself(m):
			p.refuse("%s mounts %s from itself at %s. That server does not move into the container: move the files to a server on another machine, "+
				"and mount them from there", f.Host, m.Source, m.Path)
		case f.hasNoCluster:
			p.note("%s (%s) would not be copied, so every node has to mount it.", m.Path, m.Source)
		case !slices.ContainsFunc(service.Shares, func(s core.ShareSpec) bool { return s.Path == m.Path && s.HasSource(m.Source) }):
			sections = append(sections, config.ShareSection(core.ShareSpec{Mount: m.Path, Path: m.Path, Source: m.Source, ReadOnly: m.readOnly}))
			p.refuse("%s has mounted %s at %s, and service %s has no such share. Mount it on every node, and add the section above to the service with "+
				"`keepone config edit`. If the front-end does not need it, unmount it on %[1]s", f.Host, m.Source, m.Path, service.Name)
		default:
			p.note("%s (%s) is not copied. The container gets that share from its node.", m.Path, m.Source)
		}
		if isShare(m) && f.mountOf(f.databaseFiles()).Path == m.Path {
			p.refuse("the database %s is on the share %s. keepone can cut a failed node off from the volume, but not from a share, so two front-ends "+
				"could write to it. Move it to a local disk of %s, and keep only the datastores on the share", f.databaseFiles(), m.Source, f.Host)
		}
	}
	p.volatile(f)
	if len(sections) > 0 {
		p.note("Network file systems are not copied. Service %s needs these sections. mount is the mount point on the nodes, which you may change:\n\n%s",
			service.Name, strings.TrimSpace(strings.Join(sections, "\n")))
	}
	if f.Sharing.AutoNFS {
		p.note("A datastore has NFS_AUTO_ENABLE. OpenNebula would mount it inside the container, where keepone can't check it before a failover. " +
			"Set NFS_AUTO_ENABLE to no, mount the datastore on the hosts and the nodes by /etc/fstab, and give the service a [[service.share]] for it.")
	}
}

const sqliteFile = "/var/lib/one/one.db"

// databaseFiles returns the file or folder of a database on the old machine, or "".
func (f Front) databaseFiles() string {
	switch {
	case f.usesSQLite():
		return sqliteFile
	case f.hasRemoteDatabase():
		return ""
	}
	return backends[f.Database.Backend].data
}

// locations returns the folders that contain the datastores. Those that were created before DATASTORE_LOCATION was set stay
// in the default one.
func (f Front) locations() []string {
	if f.location == "" || f.location == datastores {
		return []string{datastores}
	}
	return []string{datastores, f.location}
}

// stores returns the directories of the datastores.
func (f Front) stores() []string { return append(f.locations(), f.Sharing.Stores...) }

// exportedStores returns the exports that contain a local datastore, or are in one.
func (f Front) exportedStores() []string {
	var exported []string
	for _, export := range f.Sharing.Exports {
		overlaps := func(store string) bool {
			if isShare(f.mountOf(store)) || isShare(f.mountOf(export)) {
				return false
			}
			store, export := f.original(store), f.original(export)
			return below(store, export) || below(export, store)
		}
		if slices.ContainsFunc(f.stores(), overlaps) {
			exported = append(exported, export)
		}
	}
	return exported
}

// mountOf returns the mount that contains a path.
func (f Front) mountOf(at string) Mount {
	var closest Mount
	if at == "" {
		return closest
	}
	for _, m := range f.Mounts {
		if below(at, m.Path) && len(m.Path) > len(closest.Path) {
			closest = m
		}
	}
	return closest
}

// original returns the path of a directory without bind mounts. An NFSv4 server often exports those.
func (f Front) original(at string) string {
	if m := f.mountOf(at); m.SameAs != "" {
		return path.Join(m.SameAs, strings.TrimPrefix(at, m.Path))
	}
	return at
}

// awaitsAutomounter reports whether a datastore is below an automounter's placeholder, and nothing is mounted there.
func (f Front) awaitsAutomounter(m Mount) bool {
	return slices.ContainsFunc(f.stores(), func(store string) bool { return f.mountOf(store).Path == m.Path })
}

// servesItself reports whether the source of a mount names the old machine.
func (f Front) servesItself(m Mount) bool {
	server, _, found := strings.Cut(m.Source, ":/")
	if !found || !strings.HasPrefix(m.Type, "nfs") {
		return false
	}
	if address, err := netip.ParseAddr(strings.Trim(server, "[]")); err == nil {
		return address.IsLoopback() || f.has(address)
	}
	return strings.EqualFold(server, "localhost") || strings.EqualFold(server, f.Host)
}

// unusableShares returns a refusal for each share of the service that a running node can't use. After the switch,
// the front-end could not start there.
func unusableShares(snapshot api.Snapshot, service core.ServiceSpec) []string {
	var p Plan
	for _, share := range service.Shares {
		for _, node := range snapshot.State.NodeNames() {
			if !snapshot.State.Spec.MayHold(node, service.Name) || snapshot.State.Nodes[node].State != core.NodeOnline {
				continue
			}
			state, isKnown := volume.ShareStateOn(snapshot.Facts, node, service.Name, share)
			switch {
			case !isKnown:
				p.refuse("node %s has not checked the share %s yet: repeat the command in a few seconds", node, share.Source)
			case state.Problem != "":
				p.refuse("on node %s, %s", node, state.Problem)
			}
		}
	}
	return p.Refusals
}

// removeVolumeCommand returns the command that removes the volume of an undone adoption, on the adoption's node.
func removeVolumeCommand(v core.VolumeSpec, cephUser string) string {
	if v.LUN != "" {
		return fmt.Sprintf("dd if=/dev/zero of=%s bs=1M count=1 oflag=direct", v.LUN)
	}
	return fmt.Sprintf("rbd --id %s rm %s", cephUser, v.Name())
}
