package adopt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	machinesFolder = "/var/lib/lxc/"
)

// adoptLimit includes the installation of the old machine's system, which happens once.
const adoptLimit = 30 * time.Minute

// oldSite describes the machines whose front-end is adopted. The first case installs their system, which takes minutes.
type oldSite struct {
	start func(*adoptSite, context.Context) error
}

// Case returns a case that gets the old machines and a new cluster.
func (o oldSite) Case(name string, run func(ctx context.Context, s *adoptSite) error) lab.Case {
	return lab.Case{
		Name: name, Nodes: 2, Limit: adoptLimit, Takes: 4 * time.Minute, Needs: []string{"keeponed"}, Prepare: prepareOld,
		Run: func(ctx context.Context, t *lab.T) error {
			s, err := openSite(ctx, t, o.start)
			if err != nil {
				return err
			}
			defer s.close()
			return errors.Join(run(ctx, s), s.referee.verdict())
		},
	}
}

// prepareOld makes the Debian system from which the old machine is copied.
func prepareOld(ctx context.Context, host *lab.Host, work string) error {
	for _, tool := range []string{"rsync", "ssh", "ssh-keygen"} {
		if _, err := exec.LookPath(tool); err != nil {
			return lab.Skip(tool + " is not installed: test/deps.sh")
		}
	}
	return harness.PrepareSystem(ctx, host, work)
}

// adoptSite has a cluster of one node, and a second node on which a whole Debian system runs as a
// container: the machine with the old front-end.
type adoptSite struct {
	*harness.Cluster
	t       *lab.T
	node    *lab.Node // of keepone
	host    *lab.Node // of the old machine
	users   *lab.Client
	referee *referee
}

// oldConfig makes a container that is a machine of its own: its systemd sees no other one.
const oldConfig = `lxc.uts.name = %[1]s
lxc.rootfs.path = dir:/var/lib/lxc/%[1]s/rootfs
lxc.mount.auto = proc:mixed sys:mixed cgroup:rw:force
lxc.tty.max = 0
lxc.pty.max = 64
lxc.apparmor.profile = unconfined
lxc.net.0.type = veth
lxc.net.0.link = svc0
lxc.net.0.name = eth0
lxc.net.0.flags = up
lxc.net.0.hwaddr = 02:00:00:00:01:%[2]d
`

// startOld creates the old machine, and switches it on.
func (s *adoptSite) startOld(ctx context.Context) error {
	if err := s.buildMachine(ctx, "old", 60, harness.OldFiles(s.Address)); err != nil {
		return err
	}
	return s.bootOld(ctx)
}

// buildMachine writes the disk of a machine. The number is the end of its hardware address. Scripts among the
// files are executable.
func (s *adoptSite) buildMachine(ctx context.Context, name string, number int, files map[string]string) error {
	root := s.host.Path(machinesFolder + name + "/rootfs")
	if err := os.MkdirAll(filepath.Dir(root), 0o755); err != nil {
		return fmt.Errorf("make old machine: %w", err)
	}
	system, err := os.Readlink(filepath.Join(s.Work, harness.SystemLink))
	if err != nil {
		return fmt.Errorf("find the old machine's system: %w", err)
	}
	if _, err := lab.RunTool(ctx, "cp", "-a", system, root); err != nil {
		return err
	}
	for path, text := range files {
		full := filepath.Join(root, path)
		if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
			return fmt.Errorf("make old machine: %w", err)
		}
		mode := os.FileMode(0o644)
		if strings.HasPrefix(text, "#!") {
			mode = 0o755
		}
		if err := os.WriteFile(full, []byte(text), mode); err != nil {
			return fmt.Errorf("make old machine: %w", err)
		}
	}
	if _, err := lab.RunTool(ctx, "install", "-m", "755", filepath.Join(s.BinDir, lab.FrontendProgram), filepath.Join(root, "usr/bin")); err != nil {
		return err
	}
	if _, err := lab.RunTool(ctx, "systemctl", "--root="+root, "enable", "opennebula.service", "systemd-networkd.service"); err != nil {
		return err
	}
	key := filepath.Join(s.Work, "operator")
	if !harness.Exists(key) {
		if _, err := lab.RunTool(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Join(root, "root/.ssh"), 0o700); err != nil {
		return fmt.Errorf("make old machine: %w", err)
	}
	if _, err := lab.RunTool(ctx, "install", "-m", "600", key+".pub", filepath.Join(root, "root/.ssh/authorized_keys")); err != nil {
		return err
	}
	return harness.Write(s.host, machinesFolder+name+"/config", fmt.Sprintf(oldConfig, name, number))
}

// bootOld switches the old machine on.
func (s *adoptSite) bootOld(ctx context.Context) error {
	return s.bootMachine(ctx, "old")
}

func (s *adoptSite) bootMachine(ctx context.Context, name string) error {
	_, err := s.host.Exec(ctx, "lxc-start", "-n", name, "-l", "INFO", "-o", "/var/log/"+name+".log")
	return err
}

// giveKey lets the operator's root on keepone's node log in to the old machine. The node forgets it
// with its power.
func (s *adoptSite) giveKey(ctx context.Context) error {
	key, err := os.ReadFile(filepath.Join(s.Work, "operator"))
	if err != nil {
		return fmt.Errorf("read key: %w", err)
	}
	return errors.Join(harness.Put(ctx, s.node, "/root/.ssh/id_ed25519", string(key)), harness.Put(ctx, s.node, "/root/.ssh/config", "StrictHostKeyChecking accept-new\n"))
}

// openSite forms the cluster and starts the old machine with its front-end under load.
func openSite(ctx context.Context, t *lab.T, start func(*adoptSite, context.Context) error) (*adoptSite, error) {
	s := &adoptSite{t: t, node: t.Node(1), host: t.Node(2)}
	var err error
	if s.Cluster, err = harness.Found(ctx, t.Lab, func(c *harness.Cluster) {
		before, rest, _ := strings.Cut(c.Document, "[[node]]\nname = \"n2\"")
		_, after, _ := strings.Cut(rest, "[[service]]")
		c.Document = before + "[[service]]" + after
	}); err != nil {
		return nil, err
	}
	if err := errors.Join(start(s, ctx), s.giveKey(ctx)); err != nil {
		return nil, err
	}
	if _, err := lab.AwaitAnswer(ctx, s.Address, harness.Session, time.Minute); err != nil {
		return nil, err
	}
	s.users = t.Client(ctx, s.Address)
	s.referee = watchFrontends(s.node, s.host)
	return s, nil
}

func (s *adoptSite) close() {
	s.users.Stop()
	s.referee.stop()
}

// referee looks all the time whether front-ends run on both sides at once.
type referee struct {
	stop  func()
	twice atomic.Bool
}

func watchFrontends(nodes ...*lab.Node) *referee {
	r := &referee{}
	end, ended := make(chan struct{}), make(chan struct{})
	r.stop = sync.OnceFunc(func() {
		close(end)
		<-ended
	})
	go func() {
		defer close(ended)
		for {
			sides := 0
			for _, n := range nodes {
				if n.Running(lab.FrontendProgram) > 0 {
					sides++
				}
			}
			if sides > 1 {
				r.twice.Store(true)
			}
			select {
			case <-end:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	}()
	return r
}

func (r *referee) verdict() error {
	if r.twice.Load() {
		return fmt.Errorf("%w: the old front-end and keepone's ran at once", lab.ErrBroken)
	}
	return nil
}

// verify stops the users, and checks that each acknowledged record is there.
func (s *adoptSite) verify(ctx context.Context) (lab.Verdict, error) {
	s.users.Stop()
	verdict, err := s.users.Verify(ctx)
	if err == nil && len(verdict.Missing) > 0 {
		err = fmt.Errorf("%w: %s", lab.ErrBroken, verdict)
	}
	return verdict, err
}

// tooSmall adopts the front-end into a volume that is too small. The old one continues, and the
// adoption is given up.
func (s *adoptSite) tooSmall(ctx context.Context) error {
	out, err := s.Keepone(ctx, s.node, "adopt", harness.Target, "--size", "300M", "--yes")
	if err == nil {
		return errors.New("400 MB fit into a volume of 300")
	}
	if err := harness.Contains("keepone adopt", out, []string{"the volume of one is full. The old front-end is still running", "keepone adopt --undo"}); err != nil {
		return err
	}
	if _, err := s.users.AwaitAck(ctx, time.Now(), time.Second); err != nil {
		return err
	}
	_, err = s.Keepone(ctx, s.node, "adopt", "--undo")
	return err
}

// adoptUnderLoad adopts a front-end whose users write all the time, undoes it, adopts it again and
// commits it. The old machine reboots in between.
func adoptUnderLoad(ctx context.Context, s *adoptSite) error {
	if _, err := s.Keepone(ctx, s.node, "adopt", "--check", harness.Target); err != nil {
		return err
	}
	if err := s.tooSmall(ctx); err != nil {
		return err
	}
	began := time.Now()
	if _, err := s.Keepone(ctx, s.node, "adopt", harness.Target, "--size", "2G", "--yes"); err != nil {
		return err
	}
	if _, err := s.users.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return err
	}
	gap := s.users.GapAround(began)
	if err := s.rebootOld(ctx); err != nil {
		return err
	}
	verdict, err := s.verify(ctx)
	if err != nil {
		return err
	}
	if err := s.undo(ctx); err != nil {
		return err
	}
	if _, err := s.Keepone(ctx, s.node, "adopt", harness.Target, "--size", "2G", "--yes"); err != nil {
		return err
	}
	if err := s.Refused(ctx, s.node, []string{"there is nothing to check"}, "adopt", "--check", harness.Target); err != nil {
		return err
	}
	if _, err := s.Keepone(ctx, s.node, "adopt", "--commit", "--yes"); err != nil {
		return err
	}
	if err := s.rebootOld(ctx); err != nil {
		return err
	}
	if _, err := s.verify(ctx); err != nil {
		return err
	}
	return s.t.Summarize(fmt.Sprintf("%s downtime=%.1fs", verdict, gap.Length().Seconds()))
}

// rebootOld reboots the old machine after its front-end has moved. The front-end and its address
// stay with keepone.
func (s *adoptSite) rebootOld(ctx context.Context) error {
	if err := errors.Join(s.host.Reset(ctx), s.bootOld(ctx), s.awaitOld(ctx)); err != nil {
		return err
	}
	out, err := s.inOld(ctx, "systemctl is-active opennebula.service; true")
	if !strings.Contains(out, "inactive") {
		err = errors.Join(err, fmt.Errorf("the old front-end came back: %s", out))
	}
	if err != nil {
		return err
	}
	// The machine's network configuration adds both addresses, and keepone-adopt-address.service then removes one.
	err = harness.Await(ctx, 3*time.Second, "the old machine's release of the service's address", func() error {
		out, err := s.inOld(ctx, "ip -o address show dev eth0")
		isReleased := strings.Contains(out, harness.OldAddress+"/") && !strings.Contains(out, s.Address+"/")
		if err == nil && !isReleased {
			err = fmt.Errorf("its addresses are: %s", out)
		}
		return err
	})
	if err != nil {
		return err
	}
	_, err = s.users.AwaitAck(ctx, time.Now(), 10*time.Second)
	return err
}

// inOld runs a shell command on the old machine.
func (s *adoptSite) inOld(ctx context.Context, line string) (string, error) {
	return s.inMachine(ctx, "old", line+"; true")
}

// inMachine runs a shell command on a machine.
func (s *adoptSite) inMachine(ctx context.Context, name, line string) (string, error) {
	return s.host.Exec(ctx, "lxc-attach", "-n", name, "--", "sh", "-c", line)
}

// awaitOld waits until systemd of the old machine has started all units.
func (s *adoptSite) awaitOld(ctx context.Context) error { return s.awaitMachine(ctx, "old") }

func (s *adoptSite) awaitMachine(ctx context.Context, name string) error {
	return harness.Await(ctx, time.Minute, "the boot of "+name, func() error {
		out, err := s.inMachine(ctx, name, "systemctl is-system-running; true")
		if err == nil && !strings.Contains(out, "running") && !strings.Contains(out, "degraded") {
			err = fmt.Errorf("it is %s", strings.TrimSpace(out))
		}
		return err
	})
}

// undo goes back to the old front-end, whose users go on, and removes the volume.
func (s *adoptSite) undo(ctx context.Context) error {
	s.users.Stop()
	// The hosts of the old front-end do not exist.
	if _, err := s.Keepone(ctx, s.node, "adopt", "--undo", "--yes", "--checked", "kvm1,kvm2"); err != nil {
		return err
	}
	s.users = s.t.Client(ctx, s.Address)
	if _, err := s.users.AwaitAck(ctx, time.Now(), 30*time.Second); err != nil {
		return err
	}
	if s.host.Running(lab.FrontendProgram) != 1 {
		return errors.New("the old front-end does not run after the undo")
	}
	_, err := s.RBD(ctx, "rm", harness.Image)
	return err
}
