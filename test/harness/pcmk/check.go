package pcmk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Stand reads that state. It returns an error unless the holder's client has the only lock on the
// image (I1) and the image has the grant's epoch (I2).
func (m *Managed) Stand(ctx context.Context, not ...*lab.Node) (harness.Stand, error) {
	var s harness.Stand
	err := harness.Await(ctx, 10*time.Second, "grant, container and Ceph client of one mind", func() error {
		var err error
		s, err = m.StandNow(ctx, not...)
		return err
	})
	if err == nil {
		m.Logf("the service stands at %s", s)
	}
	return s, err
}

func (m *Managed) StandNow(ctx context.Context, not ...*lab.Node) (harness.Stand, error) {
	node, epoch, err := m.Holder(ctx, m.AnyUp(not...))
	if err != nil {
		return harness.Stand{}, err
	}
	s := harness.Stand{Node: node, Epoch: epoch}
	if s.Init, err = harness.ContainerInit(node); err != nil {
		return s, err
	}
	if at := m.Twins(); !slices.Equal(at, []string{node.Name}) {
		return s, fmt.Errorf("the grant is with %s, processes of the service are on %v", node.Name, at)
	}
	if s.Client, err = m.Locker(ctx); err != nil {
		return s, err
	}
	if !strings.HasPrefix(s.Client, node.Address(0)+":") {
		return s, fmt.Errorf("the image's lock is with %s, the grant with %s", s.Client, node.Name)
	}
	text, err := m.RBD(ctx, "image-meta", "get", harness.Image, "keepone.epoch")
	if err != nil {
		return s, err
	}
	if carried, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64); err != nil || carried != epoch {
		return s, fmt.Errorf("the image carries epoch %q, the grant has %d", strings.TrimSpace(text), epoch)
	}
	return s, harness.KeepsNames(node)
}

// CutOff returns an error unless Ceph refuses the client (I6).
func (m *Managed) CutOff(ctx context.Context, client string) error {
	list, err := m.Ceph(ctx, "osd", "blocklist", "ls")
	if err == nil && !slices.Contains(strings.Fields(list), client) {
		err = fmt.Errorf("the old holder's client %s is not on the blocklist: %s", client, list)
	}
	return err
}

// MovedOn returns an error unless the service runs elsewhere, with a newer grant (I2) and another
// client.
func MovedOn(before, after harness.Stand) error {
	if after.Node == before.Node || after.Epoch <= before.Epoch || after.Client == before.Client {
		return fmt.Errorf("the service stood at %s and now at %s: expected another node, epoch and client", before, after)
	}
	return nil
}

// untouched returns an error if anything of the service changed.
func untouched(before, after harness.Stand) error {
	if before != after {
		return fmt.Errorf("the service stood at %s and now at %s: expected no change", before, after)
	}
	return nil
}

// WatchTwins checks the kernels of all nodes until end is called, whether two nodes have processes
// of the service at the same time (I1). A node without power has none, whatever is still being
// removed.
func (m *Managed) WatchTwins(ctx context.Context) (end func() error) {
	ctx, stop := context.WithCancel(ctx)
	found := make(chan error, 1)
	go func() {
		var seen error
		for ctx.Err() == nil {
			if twins := m.Twins(); len(twins) > 1 && seen == nil {
				seen = fmt.Errorf("%w: processes of the service on %v at once", lab.ErrBroken, twins)
				m.Logf("%v", seen)
			}
			select {
			case <-ctx.Done():
			case <-time.After(20 * time.Millisecond):
			}
		}
		found <- seen
	}()
	return func() error {
		stop()
		return <-found
	}
}

// Twins returns the nodes with processes of the service. It reads them in order and back: what is
// there both times was there when the last node was read.
func (m *Managed) Twins() []string {
	var forth, both []string
	for _, n := range m.Nodes() {
		if harness.Populated(n) {
			forth = append(forth, n.Name)
		}
	}
	if len(forth) < 2 {
		return forth
	}
	for _, n := range slices.Backward(m.Nodes()) {
		if slices.Contains(forth, n.Name) && harness.Populated(n) {
			both = append(both, n.Name)
		}
	}
	return both
}

// Loses injects a fault into the holder while a client writes, and checks what a failover with
// Pacemaker promises: the service runs elsewhere with another Ceph client, the old client is cut
// off, nothing is lost, and Pacemaker and keepone agree.
func (m *Managed) Loses(ctx context.Context, bad func(context.Context, *lab.Node) error) (before, after harness.Stand, err error) {
	return m.LosesWithin(ctx, Bound, bad)
}

// LosesWithin is loses with a time limit for the front-end's next answer.
func (m *Managed) LosesWithin(ctx context.Context, bound time.Duration, bad func(context.Context, *lab.Node) error) (before, after harness.Stand, err error) {
	if before, err = m.Stand(ctx); err != nil {
		return before, after, err
	}
	t, err := harness.Outage(ctx, m.Lab, m.Address, bound, before.Node, bad)
	if err != nil {
		return before, after, err
	}
	m.Logf("answers after %s", t.Took())
	if err := errors.Join(harness.NothingLost(t.Verdict), m.Agree(ctx, Bound)); err != nil {
		return before, after, err
	}
	after, err = m.Stand(ctx)
	return before, after, errors.Join(err, MovedOn(before, after), m.CutOff(ctx, before.Client))
}
