package guests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// fenceableVictim is victim, and waits until keepone could cut the node off.
func fenceableVictim(ctx context.Context, s *cloud.Estate, templates ...string) (*lab.Node, []int, error) {
	n, ids, err := s.Victim(ctx, templates...)
	if err != nil {
		return nil, nil, err
	}
	return n, ids, s.AwaitAddressesKnown(ctx)
}

// loseBMC stops the BMC of a node that is about to fall silent and stay on.
func loseBMC(s *cloud.Estate, n *lab.Node) {
	n.BMC().StopAnswering()
	s.Away = []*lab.Node{n}
	s.KeepsOldCopies = true
}

// deployOnly has OpenNebula start another real guest on a node, and does not wait for it.
func deployOnly(ctx context.Context, s *cloud.Estate, n *lab.Node) error {
	if err := s.AddVMDisk(ctx, len(s.All)); err != nil {
		return err
	}
	id, err := s.Deploy(ctx, strconv.Itoa(n.Index-1), "")
	s.All = append(s.All, id)
	return err
}

// reconnectOnlyCeph lets an isolated node reach Ceph, and no other node.
func reconnectOnlyCeph(ctx context.Context, s *cloud.Estate, n *lab.Node) error {
	return errors.Join(partition(ctx, s, n), n.EndIsolation(ctx))
}

// duringTheCut calls do after keepone has stored that it cuts a silent node off, and before Ceph has committed that.
func duringTheCut(ctx context.Context, s *cloud.Estate, n *lab.Node, do func() error) error {
	delayCommits := func(seconds string) error {
		_, err := s.Ceph(ctx, "tell", "mon.*", "injectargs", "--", "--paxos_propose_interval="+seconds, "--paxos_min_wait="+seconds)
		return err
	}
	return harness.InTurn(
		func() error { return harness.Pass(ctx, 10*time.Second) },
		func() error { return delayCommits("4") },
		func() error { return s.AwaitOutput(ctx, "status", n.Name+" is being cut off from Ceph") },
		do,
		func() error { return delayCommits("0.05") },
	)
}

// awaitBlocked waits until Ceph's blocklist has a lasting entry for a whole address, or has none.
func awaitBlocked(ctx context.Context, s *cloud.Estate, address string, want bool) error {
	return harness.Await(ctx, cloud.RestartLimit, fmt.Sprintf("%s blocked: %t", address, want), func() error {
		list, err := s.Ceph(ctx, "osd", "blocklist", "ls")
		_, until, isListed := strings.Cut("\n"+list, "\n"+address+":0/0 ")
		if isListed != want || (isListed && until < strconv.Itoa(time.Now().Year()+5)) {
			return fmt.Errorf("the blocklist is: %s", list)
		}
		return err
	})
}

// awaitReleased switches a node on, and waits until a new VM there writes to Ceph.
func awaitReleased(ctx context.Context, s *cloud.Estate, n *lab.Node) error {
	if err := s.AwaitBack(ctx, n); err != nil {
		return err
	}
	_, err := s.Create(ctx, n, "")
	return err
}

// awaitNoClient waits until an image has neither a watcher nor a lock.
func awaitNoClient(ctx context.Context, s *cloud.Estate, image string) error {
	return harness.Await(ctx, cloud.BootLimit, "the end of the watch on "+image, func() error {
		watchers, errStatus := s.RBD(ctx, "status", image)
		locks, errLocks := s.RBD(ctx, "lock", "ls", image)
		if !strings.Contains(watchers, "Watchers: none") || strings.TrimSpace(locks) != "" {
			return errors.Join(errors.New(watchers+locks), harness.Pass(ctx, time.Second))
		}
		return errors.Join(errStatus, errLocks)
	})
}

// awaitCopies waits until a node runs that many real guests.
func awaitCopies(ctx context.Context, s *cloud.Estate, n *lab.Node, want int) error {
	return awaitProcesses(ctx, n, "^[^ ]*qemu.* guest=one-", want)
}

// awaitProcesses waits until that many command lines on a node match a regular expression.
func awaitProcesses(ctx context.Context, n *lab.Node, pattern string, want int) error {
	return harness.Await(ctx, cloud.BootLimit, fmt.Sprintf("%d processes %q on %s", want, pattern, n.Name), func() error {
		out, _ := n.Exec(ctx, "pgrep", "--count", "--full", pattern) // without a match the exit code is 1
		if strings.TrimSpace(out) != strconv.Itoa(want) {
			return fmt.Errorf("there are %s", out)
		}
		return nil
	})
}

// noWriteWhileCutOff compares the history with the OSD's log. No client that has written before the release of its host
// may have written after the cut. It fails if there was no cut.
func noWriteWhileCutOff(ctx context.Context, s *cloud.Estate) error {
	history, err := s.History(ctx, s.AnyUp(s.Away...))
	if err != nil {
		return err
	}
	events := slices.DeleteFunc(history, func(e harness.Event) bool { return e.Kind != "storage-fence" })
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
		if cut.Node != cloud.KvmHost {
			n = s.Named(cut.Node)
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
