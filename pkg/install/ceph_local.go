package install

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// managedConfs are the patterns of the places where cephadm and MicroCeph keep a ceph.conf. Neither needs one in
// /etc/ceph.
var managedConfs = []string{
	"/var/snap/microceph/current/conf/ceph.conf",
	"/var/lib/ceph/*/config/ceph.conf", // cephadm, on hosts with the label _admin
	"/var/lib/ceph/*/mon.*/config",     // cephadm, for each container
	"/var/lib/ceph/*/osd.*/config",
}

// managedCeph is a Ceph cluster whose daemons cephadm or MicroCeph runs on this machine.
type managedCeph struct {
	conf     string // path; empty if there is no such cluster
	fsid     string
	monitors string // addresses with commas
}

// findManagedCeph returns the cluster that has a configuration below root. It returns none if there are several
// clusters, because only the operator knows which one is meant.
func findManagedCeph(ctx context.Context, root string) managedCeph {
	var found managedCeph
	for _, pattern := range managedConfs {
		paths, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
		for _, path := range paths {
			hosts := cephconf.MonHosts(cephconf.MonHost(ctx, path, cephAdmin))
			if len(hosts) == 0 {
				continue
			}
			fsid := fsidOf(ctx, path)
			if found.conf == "" {
				found = managedCeph{conf: path, fsid: fsid, monitors: strings.Join(hosts, ",")}
			}
			if fsid != found.fsid {
				return managedCeph{}
			}
		}
	}
	return found
}

// cephAdmin is the user whose key an installation uses.
const cephAdmin = "admin"

// fsidOf returns the ID of the cluster in a ceph.conf, or "" if it has none.
func fsidOf(ctx context.Context, conf string) string {
	const unset = "00000000-0000-0000-0000-000000000000"
	return strings.TrimPrefix(cephconf.Value(ctx, conf, cephAdmin, "fsid"), unset)
}

// adminKeyringFor returns the cluster's keyring with the key of client.admin if a ceph.conf means that cluster,
// and otherwise "".
func (m managedCeph) adminKeyringFor(ctx context.Context, conf string) string {
	if m.conf == "" {
		return ""
	}
	isSame := cephconf.MonHost(ctx, conf, cephAdmin) == m.monitors
	if fsid := fsidOf(ctx, conf); fsid != "" {
		isSame = fsid == m.fsid
	}
	if !isSame {
		return ""
	}
	return cephconf.AdminKeyring(m.conf)
}
