package cases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// awaitCandidates waits until every running node without the service could take it.
func (c *cluster) awaitCandidates(ctx context.Context, bound time.Duration) error {
	return await(ctx, bound, "every other node ready to take over", func() error {
		s, err := c.status(ctx, c.anyUp())
		if err != nil {
			return err
		}
		if !s.Seen.FromLeader || len(s.Services) == 0 { // a node that has just booted has no status yet, or an old one
			return errors.New("the leader is not heard yet")
		}
		for _, svc := range s.Services {
			if len(svc.Next) < c.countUp()-1 {
				return fmt.Errorf("only %v could take %s", svc.Next, svc.Name)
			}
		}
		return nil
	})
}

// await repeats ok until it succeeds, and returns its last error otherwise. It pauses for longer
// than ok takes: an emulated machine would have no time for anything else.
func await(ctx context.Context, bound time.Duration, what string, ok func() error) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	for {
		began := time.Now()
		err := ok()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s within %s: %w", what, bound, err)
		case <-time.After(lab.PollInterval(time.Since(began))):
		}
	}
}

// awaitOnline waits until every running node is online.
func (c *cluster) awaitOnline(ctx context.Context, bound time.Duration) error {
	return await(ctx, bound, "every node online", func() error {
		s, err := c.status(ctx, c.anyUp())
		if err != nil {
			return err
		}
		online := 0
		for _, n := range s.Nodes {
			if n.State == "online" {
				online++
			}
		}
		voters := 0
		for _, n := range s.Nodes {
			if n.Voter {
				voters++
			}
		}
		up := c.countUp()
		odd := up - (up+1)%2 // a second voter would not make two nodes safer
		if online < up || !s.Quorum || voters < min(up, 5) && voters%2 == 0 || voters < min(odd, 3) {
			return fmt.Errorf("%d of %d online, %d voters, quorum %v", online, up, voters, s.Quorum)
		}
		return nil
	})
}

// awaitRunning waits until the service runs and answers.
func (c *cluster) awaitRunning(ctx context.Context, bound time.Duration) error {
	if err := await(ctx, bound, "service running", func() error {
		_, _, err := c.holder(ctx, c.anyUp())
		return err
	}); err != nil {
		return err
	}
	_, err := lab.AwaitAnswer(ctx, c.address, session, bound)
	return err
}

// awaitHolder waits until the service runs and answers on another node than not.
func (c *cluster) awaitHolder(ctx context.Context, bound time.Duration, not *lab.Node) (*lab.Node, error) {
	var found *lab.Node
	err := await(ctx, bound, "service on another node than "+not.Name, func() error {
		n, _, err := c.holder(ctx, c.anyUp(not))
		if err == nil && n == not {
			err = fmt.Errorf("still on %s", not.Name)
		}
		found = n
		return err
	})
	return found, err
}

// awaitAnew waits until the service runs with a newer grant than the given one. It does not query
// the named nodes.
func (c *cluster) awaitAnew(ctx context.Context, bound time.Duration, epoch uint64, not ...*lab.Node) error {
	return await(ctx, bound, "service running again at a higher epoch", func() error {
		_, now, err := c.holder(ctx, c.anyUp(not...))
		if err == nil && now <= epoch {
			err = fmt.Errorf("still at epoch %d", now)
		}
		return err
	})
}

// awaitSettled waits until the holder no longer leads and the other nodes can take over.
func (c *cluster) awaitSettled(ctx context.Context) error {
	return await(ctx, formLimit, "leader apart from holder", func() error {
		s, err := c.status(ctx, c.anyUp())
		if err != nil {
			return err
		}
		for _, svc := range s.Services {
			if svc.Holder == s.Leader {
				return fmt.Errorf("%s leads and holds", s.Leader)
			}
		}
		return nil
	})
}

// pass waits, to give time to what must not happen.
func pass(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// saidBound is how soon status must report a problem with storage: two checks and one timeout of
// Ceph.
const saidBound = 20 * time.Second

const takeoverBound = 30 * time.Second
