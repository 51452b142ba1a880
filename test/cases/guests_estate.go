package cases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// bootLimit bounds the time until real guests write. Several share two emulated processors.
const bootLimit = 90 * time.Second

// estate is a cloud whose virtual machines keepone restarts.
type estate struct {
	*cloud
	real       bool          // the guests are machines of qemu, and not processes that stand for them
	all        []int         // IDs
	endedLives map[int]int   // how many boots of each real guest are over
	away       []*lab.Node   // are on, and do not answer
	firstBoot  time.Duration // of the virtual machine of a benchmark
}

// addEstate makes every node a host with the driver kvm or qemu and without virtual machines, and runs `keepone
// opennebula setup`.
func addEstate(ctx context.Context, c *cluster, real bool, driver string) (*estate, error) {
	s, err := addKVMHosts(ctx, c, real, driver)
	if err != nil {
		return nil, err
	}
	return s, s.setUp(ctx, enabledRestarts, enabledStorageFence)
}

// Output of `keepone opennebula setup`.
const (
	enabledRestarts     = "the restart of the VMs" // older versions print "Switched on" instead of "Enabled" before it
	enabledStorageFence = "Enabled the storage fence"
)

// addKVMHosts is addEstate without the setup.
func addKVMHosts(ctx context.Context, c *cluster, real bool, driver string) (*estate, error) {
	s := &estate{cloud: &cloud{cluster: c}, real: real, endedLives: map[int]int{}}
	if err := c.AddGuestPool(ctx); err != nil {
		return nil, err
	}
	if real {
		if err := c.UseRealGuests(ctx); err != nil {
			return nil, err
		}
	}
	if err := c.AddHypervisors(ctx); err != nil {
		return nil, err
	}
	for _, n := range c.Lab.Nodes() {
		if _, err := s.oned(ctx, "one.host.allocate", n.Name, driver, driver, 0); err != nil {
			return nil, err
		}
	}
	if err := s.awaitHosts(ctx); err != nil {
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
func (s *estate) noticeAfter(ctx context.Context, n *lab.Node, silence time.Duration) error {
	_, err := s.oned(ctx, "one.host.update", n.Index-1, "LAB_SILENCE = "+silence.String(), 1)
	return err
}

// failMonitoring ends what answers OpenNebula on a host, and waits until keepone has refused the hook's fence.
func (s *estate) failMonitoring(ctx context.Context, n *lab.Node) error {
	if err := errors.Join(s.noticeAfter(ctx, n, 2*time.Second), n.Stop(ctx, lab.Hypervisor)); err != nil {
		return err
	}
	return s.awaitLog(ctx, "receives its heartbeats")
}

// setUp runs the setup on a node that has the key of Ceph's administrator for a moment. Before it, keepone's user may
// use only its own pool. want lists what the setup must print besides the new permission.
func (s *estate) setUp(ctx context.Context, want ...string) error {
	const adminKeyring = "/etc/ceph/ceph.client.admin.keyring"
	key, err := s.Ceph(ctx, "auth", "get-key", "client.admin")
	if err != nil {
		return err
	}
	if err := s.SetCaps(ctx, lab.CephUser, "mon", `profile rbd, allow command "osd down"`, "osd", "profile rbd pool=rbd"); err != nil {
		return err
	}
	n := s.anyUp()
	if err := write(n, adminKeyring, "[client.admin]\nkey = "+strings.TrimSpace(key)+"\n"); err != nil {
		return err
	}
	want = append(want, "Allowed Ceph's user client.keepone to read one", "keepone can find the locks of lost VMs")
	return errors.Join(s.says(ctx, n, []string{"opennebula", "setup", service}, want...), os.Remove(n.Path(adminKeyring)))
}

// hostStates returns the state of each of OpenNebula's hosts, in the order of the nodes.
func (s *estate) hostStates(ctx context.Context) (states []int, err error) {
	text, err := s.oned(ctx, "one.hostpool.info")
	for _, host := range strings.Split(text, "<STATE>")[1:] {
		state, _ := strconv.Atoi(host[:1]) // a wrong one is not the expected one
		states = append(states, state)
	}
	return states, err
}

// States of OpenNebula's hosts.
const (
	hostMonitored = 2
	hostDisabled  = 4
)

// awaitHosts waits until OpenNebula uses each host.
func (s *estate) awaitHosts(ctx context.Context) error {
	return await(ctx, bootLimit, "every host in use", func() error {
		states, err := s.hostStates(ctx)
		if slices.ContainsFunc(states, func(state int) bool { return state != hostMonitored }) {
			return fmt.Errorf("their states are %v", states)
		}
		return err
	})
}

// create starts virtual machines on a node, one for each template, and returns their IDs.
func (s *estate) create(ctx context.Context, n *lab.Node, templates ...string) (ids []int, err error) {
	for _, template := range templates {
		if s.real {
			if err := s.AddGuestDisk(ctx, len(s.all)); err != nil {
				return nil, err
			}
		}
		id, err := s.deploy(ctx, strconv.Itoa(n.Index-1), template)
		if err != nil {
			return nil, err
		}
		ids, s.all = append(ids, id), append(s.all, id)
	}
	return ids, errors.Join(s.awaitGuests(ctx, ids, nil), s.awaitWrites(ctx, ids))
}

// awaitWrites waits until real guests have written to their disks since their last start.
func (s *estate) awaitWrites(ctx context.Context, ids []int) error {
	if !s.real {
		return nil
	}
	return await(ctx, bootLimit, fmt.Sprintf("writes of the virtual machines %v", ids), func() error {
		for _, id := range ids {
			starts, err := s.GuestStarts(id)
			lives := s.GuestLives(id)
			if n := len(lives); err != nil || n == 0 || lives[n-1].Node != starts[len(starts)-1] || lives[n-1].Wrote == 0 || s.endedLives[id] >= n {
				return errors.Join(err, fmt.Errorf("%d was started on %v, and has booted as %+v", id, starts, lives))
			}
		}
		return nil
	})
}

// expectLoss notes that the present lives of the virtual machines are about to end.
func (s *estate) expectLoss(ids []int) {
	for _, id := range ids {
		s.endedLives[id] = len(s.GuestLives(id))
	}
}

// awaitRestart waits until virtual machines run and write on another node than the lost one, which may be nil.
func (s *estate) awaitRestart(ctx context.Context, ids []int, lost *lab.Node) error {
	err := s.awaitGuests(ctx, ids, lost)
	if err == nil {
		err = s.awaitWrites(ctx, ids)
	}
	return errors.Join(err, s.nothingBroken(ctx))
}

// nothingBroken checks that no virtual machine has run twice, and that each boot has found the last write that the
// one before was told is on disk.
func (s *estate) nothingBroken(ctx context.Context) error {
	for _, id := range s.all {
		lives := s.GuestLives(id)
		for i := 1; i < len(lives); i++ {
			if was := max(lives[i-1].Wrote, lives[i-1].Found); lives[i].Found < was {
				return fmt.Errorf("%w: virtual machine %d has lost writes: %+v", lab.ErrBroken, id, lives)
			}
		}
	}
	return s.ranOnce(ctx)
}

// awaitOutput is awaitPrinted for the commands that shorten their output without --all.
func (s *estate) awaitOutput(ctx context.Context, command string, texts ...string) error {
	return s.awaitPrinted(ctx, command+" --all", texts...)
}

// awaitPrinted waits until a command of keepone prints all the texts, however it wraps its lines.
func (s *estate) awaitPrinted(ctx context.Context, command string, texts ...string) error {
	return await(ctx, restartLimit, "the output of keepone "+command, func() error {
		out, _ := s.anyUp(s.away...).Exec(ctx, append([]string{s.program()}, strings.Fields(command)...)...) // with a problem the exit code is 1
		err := contains(command, strings.Join(strings.Fields(out), " "), texts)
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

// awaitBack switches a node on, and waits until OpenNebula uses it and keepone has nothing left to do.
func (s *estate) awaitBack(ctx context.Context, n *lab.Node) error {
	if s.away = nil; !n.IsUp() {
		if err := n.PowerOn(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(s.recover(ctx), s.awaitHosts(ctx)); err != nil {
		return err
	}
	return await(ctx, restartLimit, "the end of every loss", func() error {
		var status struct{ LostHosts []lostHost }
		out, _ := s.anyUp().Exec(ctx, s.program(), "status", "-o", "json") // with a problem the exit code is 1
		err := json.Unmarshal([]byte(out), &status)
		if slices.ContainsFunc(status.LostHosts, func(h lostHost) bool { return h.Open }) {
			return fmt.Errorf("the status has %+v", status.LostHosts)
		}
		return err
	})
}

// bystanders returns the nodes that do not run the front-end. One that leads comes last.
func (s *estate) bystanders(ctx context.Context) ([]*lab.Node, error) {
	now, err := s.status(ctx, s.anyUp(s.away...))
	if err != nil {
		return nil, err
	}
	holder, _, err := s.holderIn(now)
	all := s.others(holder)
	if at := slices.Index(all, s.named(now.Leader)); at >= 0 {
		all = append(slices.Delete(all, at, at+1), s.named(now.Leader))
	}
	return all, err
}

// addGuard runs `keepone host add` for a node without keeponed. The lab has no systemd, so it starts the guard
// when the command asks for that.
func (s *estate) addGuard(ctx context.Context, host *lab.Node) error {
	if err := errors.Join(installSSHServer(ctx, s.Lab), giveSystemctl(ctx, host)); err != nil {
		return err
	}
	if err := (&cluster{Lab: s.Lab}).trustFirst(ctx); err != nil {
		return err
	}
	started := make(chan error, 1)
	go func() {
		started <- errors.Join(await(ctx, formLimit, "the start of the guard's unit", func() error {
			out, err := sh(ctx, host, "cat "+askedOfSystemd)
			return errors.Join(err, contains("systemctl", out, []string{"restart keepone-host-guard.service"}))
		}), host.Start(ctx, lab.HostGuard))
	}()
	err := s.says(ctx, s.Node(1), []string{"host", "add", "root@" + host.Address(0)}, "Done: "+kvmHost+" runs keepone-guard")
	_, differs := host.Exec(ctx, "cmp", filepath.Join(s.BinDir, "keepone-guard"), "/usr/local/lib/keepone/keepone-guard")
	return errors.Join(err, <-started, differs)
}
