package install

import (
	"os"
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
func findManagedCeph(root string) managedCeph {
	var found managedCeph
	for _, pattern := range managedConfs {
		paths, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
		for _, path := range paths {
			text, err := os.ReadFile(path)
			hosts := cephconf.MonHosts(cephconf.MonHostSetting(string(text)))
			if err != nil || len(hosts) == 0 {
				continue
			}
			fsid := fsidOf(string(text))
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

func fsidOf(conf string) string { return cephValues(conf)["[global] fsid"] }

// adminKeyringFor returns the cluster's keyring with the key of client.admin if the text of a ceph.conf means that
// cluster, and otherwise "".
func (m managedCeph) adminKeyringFor(conf string) string {
	isSame := m.conf != "" && cephconf.MonHostSetting(conf) == m.monitors
	if fsid := fsidOf(conf); fsid != "" {
		isSame = fsid == m.fsid
	}
	if !isSame {
		return ""
	}
	return cephconf.AdminKeyring(m.conf)
}
