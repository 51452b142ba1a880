package cases

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// In these cases no machine fails, and so nothing may be killed, cut off or powered off. keepone and Ceph have their default
// settings. Each node runs a monitor, an OSD and a real VM.
func init() {
	for _, d := range disturbances {
		c := guestCase{nodes: 3, real: true, edits: []edit{withDefaults}, run: d.expectNoHarm}.labCase("day/" + d.name)
		c.CephSpread = true
		c.CephTiming = lab.CephDefaults
		c.Limit, c.Takes = 12*time.Minute, 4*time.Minute
		lab.Register(c)
	}
}

// withDefaults removes the settings with which the lab's document speeds up other cases.
func withDefaults(c *cluster) {
	c.document = regexp.MustCompile(`(?m)^(shots_per_hour|start_limit|stop_limit|interval|timeout|failures) = .*\n`).ReplaceAllString(c.document, "")
}

func (d disturbance) expectNoHarm(ctx context.Context, s *estate) error {
	h, err := s.endure(ctx, d)
	if h != (harm{}) {
		_, _ = s.keepone(ctx, s.anyUp(), "history", "--all") // for the log
		return errors.Join(fmt.Errorf("%w: no machine has failed: %s", lab.ErrBroken, h), err)
	}
	blocklist, errList := s.Ceph(ctx, "osd", "blocklist", "ls")
	if strings.Contains(blocklist, ":0/0 ") {
		return fmt.Errorf("%w: a host is cut off from Ceph: %s", lab.ErrBroken, blocklist)
	}
	return errors.Join(err, errList)
}

// dayEstate implements daySite for keepone.
type dayEstate struct {
	*estate
	guests map[*lab.Node]dayGuest // that have to survive
}

type dayGuest struct {
	id      int
	process string
}

func guestProcess(ctx context.Context, n *lab.Node, id int) string {
	return identifyProcess(ctx, n, fmt.Sprintf("^[^ ]*qemu.* guest=one-%d,", id))
}

// dayRecovery is how long Ceph and the front-end may need to respond again.
const dayRecovery = 3 * time.Minute

// endure runs a disturbance while a client writes to the front-end, and returns its harm. Lost records are an error, and so
// is a VM that survives and does not write any more.
func (s *estate) endure(ctx context.Context, d disturbance) (harm, error) {
	site, err := s.withGuestOnEachNode(ctx)
	if err != nil {
		return harm{}, err
	}
	bystanders, err := s.bystanders(ctx)
	if err != nil {
		return harm{}, err
	}
	holder, _, err := s.holder(ctx, s.anyUp())
	if err != nil {
		return harm{}, err
	}
	client := s.PatientClient(ctx, s.address)
	defer client.Stop()
	acknowledged := func() error {
		_, err := client.AwaitAck(ctx, time.Now(), dayRecovery)
		return err
	}
	began := time.Now()
	h, err := harmOf(ctx, s.Nodes(), holder, func() error {
		return steps(
			acknowledged,
			func() error { return d.run(ctx, site, bystanders[0]) },
			acknowledged,
			func() error { return pass(ctx, aftermath) },
			func() error { return errors.Join(s.awaitOnline(ctx, dayRecovery), s.awaitRunning(ctx, dayRecovery)) },
		)
	})
	client.Stop()
	for n, guest := range site.guests {
		if guestProcess(ctx, n, guest.id) != guest.process {
			h.vms++
			continue
		}
		err = errors.Join(err, s.keepsWriting(ctx, guest.id))
	}
	s.Printf("%s: %s, longest pause of the front-end %.0f s", d.name, h, client.GapAround(began).Length().Seconds())
	verdict, errVerify := client.Verify(ctx)
	return h, errors.Join(err, errVerify, nothingLost(verdict), s.nothingBroken(ctx))
}

// withGuestOnEachNode starts a VM on each node that has none, and waits until keepone could fence every node.
func (s *estate) withGuestOnEachNode(ctx context.Context) (dayEstate, error) {
	site := dayEstate{s, map[*lab.Node]dayGuest{}}
	find := func(n *lab.Node) bool {
		for _, id := range s.all {
			if process := guestProcess(ctx, n, id); process != "" {
				site.guests[n] = dayGuest{id, process}
				return true
			}
		}
		return false
	}
	for _, n := range s.Nodes() {
		if find(n) {
			continue
		}
		if _, err := s.create(ctx, n, ""); err != nil || !find(n) {
			return site, errors.Join(fmt.Errorf("%s runs no VM", n.Name), err)
		}
	}
	return site, errors.Join(s.awaitAddressesKnown(ctx), s.awaitSettled(ctx), s.AwaitCephAtRest(ctx))
}

// shutDown stops the programs in the order of their units. The guest takes a while, and sshd has stopped by then.
func (s dayEstate) shutDown(ctx context.Context, n *lab.Node) error {
	const guestShutdownTime = 30 * time.Second
	guest := s.guests[n]
	return steps(
		func() error { _, err := s.keepone(ctx, n, "service", "stop", "--shutdown", "--yes"); return err },
		func() error { return errors.Join(n.Stop(ctx, lab.Daemon), n.BlockTraffic(ctx, lab.HostTraffic)) },
		func() error { return pass(ctx, guestShutdownTime) },
		func() error { return s.keepsWriting(ctx, guest.id) },
		func() error {
			if guestProcess(ctx, n, guest.id) == guest.process {
				delete(s.guests, n)
			}
			_, err := n.Exec(ctx, "virsh", "--connect", "qemu:///system", "destroy", fmt.Sprint("one-", guest.id)) // it ignores ACPI
			return err
		},
		func() error { return n.Stop(ctx, lab.Guard) },
	)
}
