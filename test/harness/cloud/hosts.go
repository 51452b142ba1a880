package cloud

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// BootLimit bounds the time until real guests write. Several share two emulated processors.
const BootLimit = 90 * time.Second

// Estate is a cloud whose virtual machines keepone restarts.
type Estate struct {
	*Cloud
	real       bool          // the stand-in's guests are machines with Linux, and not processes that stand for them
	All        []int         // IDs
	EndedLives map[int]int   // how many boots of each real guest are over
	Away       []*lab.Node   // are on, and do not answer
	FirstBoot  time.Duration // of the virtual machine of a benchmark
}

// AddEstate makes every node a host with the driver kvm or qemu and without virtual machines, and runs `keepone
// opennebula setup`.
func AddEstate(ctx context.Context, c *harness.Cluster, real bool, driver string) (*Estate, error) {
	s, err := AddKVMHosts(ctx, c, real, driver)
	if err != nil {
		return nil, err
	}
	return s, s.SetUp(ctx, EnabledRestarts, EnabledStorageFence)
}

// Output of `keepone opennebula setup`.
const (
	EnabledRestarts     = "the restart of the VMs" // older versions print "Switched on" instead of "Enabled" before it
	EnabledStorageFence = "Enabled the storage fence"
)

// AddKVMHosts is AddEstate without the setup.
func AddKVMHosts(ctx context.Context, c *harness.Cluster, real bool, driver string) (*Estate, error) {
	s := &Estate{Cloud: &Cloud{Cluster: c}, real: real && !c.HasRealFrontend(), EndedLives: map[int]int{}}
	if err := c.AddVMPool(ctx); err != nil {
		return nil, err
	}
	if c.HasRealFrontend() {
		return s, s.addRealHosts(ctx)
	}
	if real {
		if err := c.UseRealVMs(ctx); err != nil {
			return nil, err
		}
	}
	if err := c.AddHypervisors(ctx); err != nil {
		return nil, err
	}
	for _, n := range c.Lab.Nodes() {
		if _, err := s.Oned(ctx, "one.host.allocate", n.Name, driver, driver, 0); err != nil {
			return nil, err
		}
	}
	if err := s.AwaitHosts(ctx); err != nil {
		return nil, err
	}
	// Only now, because a first start of an agent that fails is repeated after this time.
	for _, n := range c.Lab.Nodes() {
		if err := s.noticeAfter(ctx, n, defaultMonitoring); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// defaultMonitoring is how long OpenNebula needs to notice that a host is away. With the stand-in's own time the host
// hook would come before keepone.
const defaultMonitoring = 3 * time.Minute

// noticeAfter sets the silence after which the stand-in takes a host for lost.
func (s *Estate) noticeAfter(ctx context.Context, n *lab.Node, silence time.Duration) error {
	_, err := s.Oned(ctx, "one.host.update", n.Index-1, "LAB_SILENCE = "+silence.String(), 1)
	return err
}

// FailMonitoring ends what answers OpenNebula on a host, and waits until keepone has refused the hook's fence.
func (s *Estate) FailMonitoring(ctx context.Context, n *lab.Node) error {
	if err := errors.Join(s.noticeAfter(ctx, n, 2*time.Second), n.Stop(ctx, lab.Hypervisor)); err != nil {
		return err
	}
	return s.AwaitLog(ctx, "receives its heartbeats")
}

// SetUp runs the setup on a node that has the key of Ceph's administrator for a moment. Before it, keepone's user may
// use only its own pool. want lists what the setup must print besides the new permission.
func (s *Estate) SetUp(ctx context.Context, want ...string) error {
	const adminKeyring = "/etc/ceph/ceph.client.admin.keyring"
	key, err := s.Ceph(ctx, "auth", "get-key", "client.admin")
	if err != nil {
		return err
	}
	if err := s.SetCaps(ctx, lab.CephUser, "mon", `profile rbd, allow command "osd down"`, "osd", "profile rbd pool=rbd"); err != nil {
		return err
	}
	n := s.AnyUp()
	if err := harness.Write(n, adminKeyring, "[client.admin]\nkey = "+strings.TrimSpace(key)+"\n"); err != nil {
		return err
	}
	want = append(want, "Allowed Ceph's user client.keepone to read one", "keepone can find the locks of lost VMs")
	return errors.Join(s.Says(ctx, n, []string{"opennebula", "setup", harness.Service}, want...), os.Remove(n.Path(adminKeyring)))
}

// HostStates returns the state of each of OpenNebula's hosts, in the order of the nodes.
func (s *Estate) HostStates(ctx context.Context) (states []int, err error) {
	var pool struct {
		Hosts []struct {
			Name  string `xml:"NAME"`
			State int    `xml:"STATE"`
		} `xml:"HOST"`
	}
	err = s.Read(ctx, &pool, "one.hostpool.info")
	for _, n := range s.Lab.Nodes() { // OpenNebula lists the newest host first
		for _, host := range pool.Hosts {
			if host.Name == n.Name {
				states = append(states, host.State)
			}
		}
	}
	return states, err
}

// States of OpenNebula's hosts.
const (
	HostMonitored = 2
	HostDisabled  = 4
)

// AwaitHosts waits until OpenNebula uses each host.
func (s *Estate) AwaitHosts(ctx context.Context) error {
	return harness.Await(ctx, BootLimit, "every host in use", func() error {
		states, err := s.HostStates(ctx)
		if slices.ContainsFunc(states, func(state int) bool { return state != HostMonitored }) {
			return fmt.Errorf("their states are %v", states)
		}
		return err
	})
}

// PortableVM vouches for the UDP interface that the lab gives a real guest, and for its context file, so that guests share a trial.
const PortableVM = "KEEPONE_PORTABLE = \"disk, interface\"\n"

// Create starts virtual machines on a node, one for each template, and returns their IDs.
func (s *Estate) Create(ctx context.Context, n *lab.Node, templates ...string) (ids []int, err error) {
	for _, template := range templates {
		if s.real && !strings.Contains(template, "KEEPONE_PORTABLE") {
			template = PortableVM + template
		}
		if s.real {
			if err := s.AddVMDisk(ctx, len(s.All)); err != nil {
				return nil, err
			}
		}
		id, err := s.Deploy(ctx, strconv.Itoa(s.HostID(n)), template)
		if err != nil {
			return nil, err
		}
		ids, s.All = append(ids, id), append(s.All, id)
	}
	return ids, errors.Join(s.AwaitVMs(ctx, ids, nil), s.AwaitWrites(ctx, ids))
}

// CreateDomains starts VMs without a guest system on a node. Each has a disk on Ceph, and the given elements in its domain, in which
// @ID@ stands for its ID. Only the stand-in can do that.
func (s *Estate) CreateDomains(ctx context.Context, n *lab.Node, domains ...string) (ids []int, err error) {
	for _, domain := range domains {
		if s.real {
			if err := s.AddVMDisk(ctx, len(s.All)); err != nil {
				return nil, err
			}
		}
		template := fmt.Sprintf("NAME = vm%d\nLAB_DOMAIN = %s", len(s.All), base64.RawURLEncoding.EncodeToString([]byte(domain)))
		id, err := s.Deploy(ctx, strconv.Itoa(s.HostID(n)), template)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
		s.All = append(s.All, id)
	}
	return ids, s.AwaitVMs(ctx, ids, nil)
}

// DomainParts are the elements that CreateDomains varies.
type DomainParts struct {
	Settings, Boot, Devices string
	Secret                  string // the UUID of that for Ceph, if it is not lab.LibvirtSecret
}

// XML returns the elements of a small domain with these parts.
func (p DomainParts) XML() string {
	return fmt.Sprintf(`<memory unit='MiB'>32</memory>%s<os><type arch='x86_64'>hvm</type>%s</os><devices>%s
<controller type='usb' model='none'/><memballoon model='none'/>
<disk type='network'><driver type='raw' cache='none'/><target dev='vda' bus='virtio'/>
<source protocol='rbd' name='%s/one-sys-@ID@-0'><config file='/etc/ceph/ceph.conf'/></source>
<auth username='libvirt'><secret type='ceph' uuid='%s'/></auth></disk></devices>`, p.Settings, p.Boot, p.Devices, lab.VMPool, cmp.Or(p.Secret, lab.LibvirtSecret))
}

// AwaitWrites waits until real guests have written to their disks since their last start, and respond to a client.
func (s *Estate) AwaitWrites(ctx context.Context, ids []int) error {
	if !s.real && !s.HasRealFrontend() {
		return nil
	}
	return harness.Await(ctx, BootLimit, fmt.Sprintf("writes of the virtual machines %v", ids), func() error {
		for _, id := range ids {
			starts, err := s.VMStarts(id)
			lives := s.VMLives(id)
			if n := len(lives); err != nil || n == 0 || lives[n-1].Node != starts[len(starts)-1] || lives[n-1].Wrote == 0 || s.EndedLives[id] >= n {
				return errors.Join(err, fmt.Errorf("%d was started on %v, and has booted as %+v", id, starts, lives))
			}
			if !s.real { // a boot sector has no network
				continue
			}
			if node, err := lab.VMRun(ctx, id, "echo $node"); node != starts[len(starts)-1] {
				return errors.Join(err, fmt.Errorf("%d was started on %v, and a client reaches it on %q", id, starts, node))
			}
		}
		return nil
	})
}

// ExpectLoss notes that the present lives of the virtual machines are about to end.
func (s *Estate) ExpectLoss(ids []int) {
	for _, id := range ids {
		s.EndedLives[id] = len(s.VMLives(id))
	}
}

// AwaitRestart waits until virtual machines run and write on another node than the lost one, which may be nil.
func (s *Estate) AwaitRestart(ctx context.Context, ids []int, lost *lab.Node) error {
	err := s.AwaitVMs(ctx, ids, lost)
	if err == nil {
		err = s.AwaitWrites(ctx, ids)
	}
	return errors.Join(err, s.NothingBroken(ctx))
}

// NothingBroken checks that no virtual machine has run twice, and that each boot has found the last write that the
// one before was told is on disk.
func (s *Estate) NothingBroken(ctx context.Context) error {
	for _, id := range s.All {
		lives := s.VMLives(id)
		for i := 1; i < len(lives); i++ {
			if was := max(lives[i-1].Wrote, lives[i-1].Found); lives[i].Found < was {
				return fmt.Errorf("%w: virtual machine %d has lost writes: %+v", lab.ErrBroken, id, lives)
			}
		}
	}
	return s.RanOnce(ctx)
}

// AwaitOutput is AwaitPrinted for the commands that shorten their output without --all.
func (s *Estate) AwaitOutput(ctx context.Context, command string, texts ...string) error {
	return s.AwaitPrinted(ctx, command+" --all", texts...)
}

// AwaitPrinted waits until a command of keepone prints all the texts, however it wraps its lines.
func (s *Estate) AwaitPrinted(ctx context.Context, command string, texts ...string) error {
	return harness.Await(ctx, RestartLimit, "the output of keepone "+command, func() error {
		out, _ := s.AnyUp(s.Away...).Exec(ctx, append([]string{s.Program()}, strings.Fields(command)...)...) // with a problem the exit code is 1
		err := harness.Contains(command, strings.Join(strings.Fields(out), " "), texts)
		if err == nil {
			s.Logf("keepone %s:\n%s", command, out)
		}
		return err
	})
}

// lostHost is a line of the status.
type lostHost struct {
	Name          string
	Open          bool
	Running, Down int
}

// AwaitBack switches a node on, and waits until OpenNebula uses it and keepone has nothing left to do.
func (s *Estate) AwaitBack(ctx context.Context, n *lab.Node) error {
	if s.Away = nil; !n.IsUp() {
		if err := n.PowerOn(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(s.Recover(ctx), s.AwaitHosts(ctx)); err != nil {
		return err
	}
	return harness.Await(ctx, RestartLimit, "the end of every loss", func() error {
		var status struct{ LostHosts []lostHost }
		out, _ := s.AnyUp().Exec(ctx, s.Program(), "status", "-o", "json") // with a problem the exit code is 1
		err := json.Unmarshal([]byte(out), &status)
		if slices.ContainsFunc(status.LostHosts, func(h lostHost) bool { return h.Open }) {
			return fmt.Errorf("the status has %+v", status.LostHosts)
		}
		return err
	})
}

// Bystanders returns the nodes that do not run the front-end. One that leads comes last.
func (s *Estate) Bystanders(ctx context.Context) ([]*lab.Node, error) {
	now, err := s.Status(ctx, s.AnyUp(s.Away...))
	if err != nil {
		return nil, err
	}
	holder, _, err := s.HolderIn(now)
	all := s.Others(holder)
	if at := slices.Index(all, s.Named(now.Leader)); at >= 0 {
		all = append(slices.Delete(all, at, at+1), s.Named(now.Leader))
	}
	return all, err
}

// AddGuard runs `keepone host add` for a node without keeponed. The lab has no systemd, so it starts the guard
// when the command asks for that. The further steps run while the first node can log in there.
func (s *Estate) AddGuard(ctx context.Context, host *lab.Node, steps ...func() error) error {
	if err := errors.Join(harness.InstallSSHServer(ctx, s.Lab), harness.GiveSystemctl(ctx, host)); err != nil {
		return err
	}
	if err := (&harness.Cluster{Lab: s.Lab}).TrustFirst(ctx); err != nil {
		return err
	}
	started := make(chan error, 1)
	go func() {
		started <- errors.Join(harness.Await(ctx, harness.FormLimit, "the start of the guard's unit", func() error {
			out, err := harness.Sh(ctx, host, "cat "+harness.AskedOfSystemd)
			return errors.Join(err, harness.Contains("systemctl", out, []string{"restart keepone-host-guard.service"}))
		}), host.Start(ctx, lab.HostGuard))
	}()
	err := s.Says(ctx, s.Node(1), []string{"host", "add", "root@" + host.Address(0)}, "Done: "+KvmHost+" runs keepone-guard")
	if err == nil {
		err = harness.InTurn(steps...)
	}
	_, differs := host.Exec(ctx, "cmp", filepath.Join(s.BinDir, "keepone-guard"), "/usr/local/lib/keepone/keepone-guard")
	// The stand-in's hosts have no logins to each other. keepone would take this one for a sign that the others are broken.
	_, notRemoved := s.Node(1).Exec(ctx, "rm", "/root/.ssh/id_ed25519")
	return errors.Join(err, <-started, differs, notRemoved)
}

// EstateOf returns the cluster's KVM hosts, whose VMs are plain processes. The first call adds them.
func EstateOf(ctx context.Context, c *harness.Cluster) (*Estate, error) {
	return harness.Once(c, func() (*Estate, error) { return AddEstate(ctx, c, false, "kvm") })
}
