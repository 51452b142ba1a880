package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// This file has the steps and checks of the cases with a storage fence.

// GuestStarts is that of the lab. A start beside an old copy is not marked if the case expects old copies.
func (o *cloud) GuestStarts(id int) ([]string, error) {
	starts, err := o.Lab.GuestStarts(id)
	if o.keepsOldCopies {
		for i := range starts {
			starts[i] = strings.TrimSuffix(starts[i], " twice")
		}
	}
	return starts, err
}

// awaitAddressesKnown waits until keepone could cut off each host. It finds their addresses after the setup and after a boot.
func (s *estate) awaitAddressesKnown(ctx context.Context) error {
	return s.awaitPrinted(ctx, "opennebula setup "+service+" --check", "Each host is checked")
}

// fenceableVictim is victim, and waits until keepone could cut the node off.
func (s *estate) fenceableVictim(ctx context.Context, templates ...string) (*lab.Node, []int, error) {
	n, ids, err := s.victim(ctx, templates...)
	if err != nil {
		return nil, nil, err
	}
	return n, ids, s.awaitAddressesKnown(ctx)
}

// loseBMC stops the BMC of a node that is about to fall silent and stay on.
func (s *estate) loseBMC(n *lab.Node) {
	n.BMC().StopAnswering()
	s.away = []*lab.Node{n}
	s.keepsOldCopies = true
}

// deployOnly has OpenNebula start another real guest on a node, and does not wait for it.
func (s *estate) deployOnly(ctx context.Context, n *lab.Node) error {
	if err := s.AddGuestDisk(ctx, len(s.all)); err != nil {
		return err
	}
	id, err := s.deploy(ctx, strconv.Itoa(n.Index-1), "")
	s.all = append(s.all, id)
	return err
}

// reconnectOnlyCeph lets an isolated node reach Ceph, and no other node.
func (s *estate) reconnectOnlyCeph(ctx context.Context, n *lab.Node) error {
	return errors.Join(s.partition(ctx, n), n.EndIsolation(ctx))
}

// duringTheCut calls do after keepone has stored that it cuts a silent node off, and before Ceph has committed that.
func (s *estate) duringTheCut(ctx context.Context, n *lab.Node, do func() error) error {
	delayCommits := func(seconds string) error {
		_, err := s.Ceph(ctx, "tell", "mon.*", "injectargs", "--", "--paxos_propose_interval="+seconds, "--paxos_min_wait="+seconds)
		return err
	}
	return steps(
		func() error { return pass(ctx, 10*time.Second) },
		func() error { return delayCommits("4") },
		func() error { return s.awaitOutput(ctx, "status", n.Name+" is being cut off from Ceph") },
		do,
		func() error { return delayCommits("0.05") },
	)
}

// awaitBlocked waits until Ceph's blocklist has a lasting entry for a whole address, or has none.
func (s *estate) awaitBlocked(ctx context.Context, address string, want bool) error {
	return await(ctx, restartLimit, fmt.Sprintf("%s blocked: %t", address, want), func() error {
		list, err := s.Ceph(ctx, "osd", "blocklist", "ls")
		_, until, isListed := strings.Cut("\n"+list, "\n"+address+":0/0 ")
		if isListed != want || (isListed && until < strconv.Itoa(time.Now().Year()+5)) {
			return fmt.Errorf("the blocklist is: %s", list)
		}
		return err
	})
}

// awaitReleased switches a node on, and waits until a new VM there writes to Ceph.
func (s *estate) awaitReleased(ctx context.Context, n *lab.Node) error {
	if err := s.awaitBack(ctx, n); err != nil {
		return err
	}
	_, err := s.create(ctx, n, "")
	return err
}

// awaitNoClient waits until an image has neither a watcher nor a lock.
func (s *estate) awaitNoClient(ctx context.Context, image string) error {
	return await(ctx, bootLimit, "the end of the watch on "+image, func() error {
		watchers, errStatus := s.RBD(ctx, "status", image)
		locks, errLocks := s.RBD(ctx, "lock", "ls", image)
		if !strings.Contains(watchers, "Watchers: none") || strings.TrimSpace(locks) != "" {
			return errors.Join(errors.New(watchers+locks), pass(ctx, time.Second))
		}
		return errors.Join(errStatus, errLocks)
	})
}

// awaitLife waits until a boot of a real guest exists and meets a condition.
func (s *estate) awaitLife(ctx context.Context, id, life int, what string, meets func(lab.GuestLife) bool) error {
	return await(ctx, bootLimit, fmt.Sprintf("virtual machine %d: %s", id, what), func() error {
		if lives := s.GuestLives(id); len(lives) <= life || !meets(lives[life]) {
			return fmt.Errorf("it has booted as %+v", lives)
		}
		return nil
	})
}

// keepsWriting checks that the newest copy of a real guest goes on writing, and has had no error.
func (s *estate) keepsWriting(ctx context.Context, id int) error {
	lives := s.GuestLives(id)
	last := len(lives) - 1
	return s.awaitLife(ctx, id, last, "further writes", func(now lab.GuestLife) bool { return now.Wrote > lives[last].Wrote && now.Failed == 0 })
}

// awaitCopies waits until a node runs that many real guests.
func (s *estate) awaitCopies(ctx context.Context, n *lab.Node, want int) error {
	return awaitProcesses(ctx, n, "^[^ ]*qemu.* guest=one-", want)
}

// awaitProcesses waits until that many command lines on a node match a regular expression.
func awaitProcesses(ctx context.Context, n *lab.Node, pattern string, want int) error {
	return await(ctx, bootLimit, fmt.Sprintf("%d processes %q on %s", want, pattern, n.Name), func() error {
		out, _ := n.Exec(ctx, "pgrep", "--count", "--full", pattern) // without a match the exit code is 1
		if strings.TrimSpace(out) != strconv.Itoa(want) {
			return fmt.Errorf("there are %s", out)
		}
		return nil
	})
}

// noWriteWhileCutOff compares the history with the OSD's log. No client that has written before the release of its host
// may have written after the cut. It fails if there was no cut.
func (s *estate) noWriteWhileCutOff(ctx context.Context) error {
	history, err := s.history(ctx, s.anyUp(s.away...))
	if err != nil {
		return err
	}
	events := slices.DeleteFunc(history, func(e event) bool { return e.Kind != "storage-fence" })
	spans, secondWriters := s.WriteSpans()
	if len(secondWriters) > 0 {
		return fmt.Errorf("%w: these clients have written again after another one: %+v", lab.ErrBroken, secondWriters)
	}
	if len(events) == 0 || len(spans) < 2 {
		return fmt.Errorf("nothing to compare: the events are %+v, and the writes %+v", events, spans)
	}
	for pair := range slices.Chunk(events, 2) {
		cut, released := pair[0], time.Now()
		if len(pair) == 2 {
			released = pair[1].At
		}
		n := s.Lab.Nodes()[len(s.Lab.Nodes())-1]
		if cut.Node != kvmHost {
			n = s.named(cut.Node)
		}
		for _, span := range spans {
			address, _, _ := strings.Cut(span.Client, ":")
			isOfHost := address == n.Address(0) || address == storageAddress(n)
			if isOfHost && span.From.Before(released) && span.To.After(cut.At) {
				return fmt.Errorf("%w: %s was cut off at %s, and has written: %+v", lab.ErrBroken, cut.Node, cut.At, span)
			}
		}
	}
	return nil
}
