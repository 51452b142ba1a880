package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// SystemLink is in the work folder, and leads to a Debian system with MariaDB.
	SystemLink = "debian-system"
	// systemLimit bounds a case with such a container: each start of it takes 5 to 20 s.
	systemLimit = 6 * time.Minute
	// systemTakes is its usual duration, with the making of the system.
	systemTakes = 3 * time.Minute

	HostProgram = "/usr/local/lib/keepone/keepone-host"
)

// PrepareSystem makes the Debian system, or finds the one of an earlier run.
func PrepareSystem(ctx context.Context, host *lab.Host, work string) error {
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		return lab.Skip("mmdebstrap is not installed: test/deps.sh")
	}
	root, err := lab.DebianSystem(ctx, host.Stdio.Out, "openssh-server", "rsync", "iproute2", "procps", "mariadb-server", "libcap2-bin", "acl", "attr", "sudo")
	if err != nil {
		return err
	}
	return os.Symlink(root, filepath.Join(work, SystemLink))
}

// System is a container with Debian, systemd and MariaDB, whose front-end starts as a real oned
// does. nil is the small container, whose front-end starts at once.
type System struct {
	MariaDB bool // the front-end uses it, and not SQLite
	Fast    bool // it has the files of `keepone opennebula setup` from the beginning
	// ReachesHosts replaces its logins to KVM hosts by those of the small container, because the lab's hosts have no sshd.
	ReachesHosts bool
}

// Use is the edit for a cluster with this container. A system gets the default limits of a start
// and a stop.
func (s *System) Use(c *Cluster) {
	if c.system = s; s != nil {
		c.Document = strings.Replace(c.Document, "start_limit = \"30s\"\nstop_limit = \"10s\"\n", "", 1)
	}
}

// startBound returns how long the first start of the container may take on a busy machine.
func (s *System) startBound() time.Duration {
	if s == nil {
		return FormLimit
	}
	return 3 * FormLimit
}

// Payload returns the container, and a size for its volume in MiB.
func (s *System) Payload(l *lab.Lab) (p lab.Payload, size int, err error) {
	p.Credentials = Session
	if s == nil {
		return p, 256, nil
	}
	p.ReachesHosts = s.ReachesHosts
	if p.System, err = os.Readlink(filepath.Join(l.Work, SystemLink)); err != nil {
		return p, 0, fmt.Errorf("find the Debian system: %w", err)
	}
	p.MariaDB, p.Files = s.MariaDB, map[string][]byte{}
	if s.Fast {
		for _, file := range faststart.All() {
			p.Files[file.Path] = file.Text
		}
		p.Files[HostProgram], err = os.ReadFile(filepath.Join(l.BinDir, "keepone-host"))
	}
	return p, 1024, err
}

// SetUpWithoutHosts runs `keepone opennebula setup` for a front-end without KVM hosts, and expects some texts in its output.
func (c *Cluster) SetUpWithoutHosts(ctx context.Context, want ...string) error {
	// For the storage fence the setup checks the datastores' pool, and permissions that `keepone ceph setup` grants.
	return InTurn(
		func() error { return c.AddVMPool(ctx) },
		func() error { return c.SetCaps(ctx, lab.CephUser, "mon", ceph.NewCaps(nil).Mon, "osd", "profile rbd") },
		func() error { return c.Says(ctx, c.AnyUp(), []string{"opennebula", "setup", Service}, want...) },
	)
}

const (
	OldAddress = "10.77.0.60" // of the old machine, besides the front-end's
	Target     = "root@" + OldAddress
)

// OldFiles are the files of the old machine that differ from a fresh Debian.
func OldFiles(address string) map[string]string {
	return map[string]string{
		"etc/hostname":                     "old\n",
		"etc/fstab":                        "/dev/sda1 / ext4 defaults 0 1\n",
		"etc/one/oned.conf":                "DB = [ BACKEND = \"sqlite\" ]\nFEDERATION = [ MODE = \"STANDALONE\", SERVER_ID = -1 ]\n",
		"var/lib/one/.one/one_auth":        Session + "\n",
		"var/lib/one/objects":              "HOST 0 kvm1\nHOST 1 kvm2\nVM 7 web\nUSER 0 oneadmin\nIMAGE 3 debian\n",
		"etc/systemd/network/eth0.network": "[Match]\nName=eth0\n[Network]\nAddress=" + address + "/24\nAddress=" + OldAddress + "/24\nIPv6AcceptRA=no\n",
		"etc/systemd/system/opennebula.service": "[Unit]\nDescription=OpenNebula\nAfter=network.target mariadb.service\n[Service]\nExecStart=/usr/bin/keepone-frontend\nRestart=always\nRestartSec=1\n" +
			"[Install]\nWantedBy=multi-user.target\n",
	}
}
