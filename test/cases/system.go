package cases

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// systemLink is in the work folder, and leads to a Debian system with MariaDB.
	systemLink = "debian-system"
	// systemLimit bounds a case with such a container: each start of it takes 5 to 20 s.
	systemLimit = 6 * time.Minute
	// systemTakes is its usual duration, with the making of the system.
	systemTakes = 3 * time.Minute

	hostProgram = "/usr/local/lib/keepone/keepone-host"
)

// prepareSystem makes the Debian system, or finds the one of an earlier run.
func prepareSystem(ctx context.Context, host *lab.Host, work string) error {
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		return lab.Skip("mmdebstrap is not installed: test/deps.sh")
	}
	root, err := lab.DebianSystem(ctx, host.Stdio.Out, "openssh-server", "rsync", "iproute2", "procps", "mariadb-server", "libcap2-bin", "acl", "attr")
	if err != nil {
		return err
	}
	return os.Symlink(root, filepath.Join(work, systemLink))
}

// system is a container with Debian, systemd and MariaDB, whose front-end starts as a real oned
// does. nil is the small container, whose front-end starts at once.
type system struct {
	mariaDB bool // the front-end uses it, and not SQLite
	fast    bool // it has the files of `keepone opennebula setup` from the beginning
}

// use is the edit for a cluster with this container. A system gets the default limits of a start
// and a stop.
func (s *system) use(c *cluster) {
	if c.system = s; s != nil {
		c.document = strings.Replace(c.document, "start_limit = \"30s\"\nstop_limit = \"10s\"\n", "", 1)
	}
}

// startBound returns how long the first start of the container may take on a busy machine.
func (s *system) startBound() time.Duration {
	if s == nil {
		return formLimit
	}
	return 3 * formLimit
}

// payload returns the container, and a size for its volume in MiB.
func (s *system) payload(l *lab.Lab) (p lab.Payload, size int, err error) {
	p.Credentials = session
	if s == nil {
		return p, 256, nil
	}
	if p.System, err = os.Readlink(filepath.Join(l.Work, systemLink)); err != nil {
		return p, 0, fmt.Errorf("find the Debian system: %w", err)
	}
	p.MariaDB, p.Files = s.mariaDB, map[string][]byte{}
	if s.fast {
		for _, file := range faststart.All() {
			p.Files[file.Path] = file.Text
		}
		p.Files[hostProgram], err = os.ReadFile(filepath.Join(l.BinDir, "keepone-host"))
	}
	return p, 1024, err
}
