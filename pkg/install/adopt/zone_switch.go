package adopt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

var (
	// errLeaderChanged is returned if the copied server is not the leader. No server has been stopped.
	errLeaderChanged = errors.New("another server has become the leader of the zone")
	// errNewerWrites is returned if another leader may have accepted a write while the servers were stopped.
	errNewerWrites = errors.New("the zone changed its leader while its servers were stopped, so the copy may lack changes")
	// errGivenUp is returned after the servers of a zone were started again, because not all of them confirmed the switch.
	errGivenUp = errors.New("the switch was cancelled, and the zone was started again")
)

// leaderTerm returns the term in which the copied server leads the zone.
func (a *Adoption) leaderTerm(ctx context.Context, session string) (int64, error) {
	status, err := a.machine().raftStatus(ctx, session)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", a.Zone.source(), err)
	}
	if status.state != raftLeader {
		return 0, errLeaderChanged
	}
	return status.term, nil
}

// stopOrder returns the servers in the order in which they stop. The leader stops when only a bare majority is left.
// Until then it can commit its last writes, and afterwards the remaining servers are too few to elect another one.
func (z Zone) stopOrder() []Server {
	followers := slices.DeleteFunc(slices.Clone(z.Servers), func(s Server) bool { return s.ID == z.Source })
	return slices.Insert(followers, len(z.Servers)-z.majority(), z.source())
}

// pauseZone stops all servers. It succeeds only if the database of the copied server contains every write that the zone
// has acknowledged (I8). That server has led the zone in term, and had applied its whole log.
//
// A leader applies a write to its database before it acknowledges it, so only the leader of a later term can have
// acknowledged a write that the copied server lacks. A majority then has a record of that term. The servers stop one
// after the other, and each reports its log after the previous one has stopped. The last server of that majority
// therefore reports the later term.
func (a *Adoption) pauseZone(ctx context.Context, session string, term int64) error {
	order := a.Zone.stopOrder()
	for i, s := range order {
		m := a.server(s)
		status, err := m.raftStatus(ctx, session)
		if err != nil {
			return fmt.Errorf("%s did not report its log, so the copy may lack changes: %w", s, err)
		}
		if status.logTerm > term {
			return errNewerWrites
		}
		if s.ID == a.Zone.Source {
			if err := a.checkLeader(ctx, session, status, term); err != nil {
				return err
			}
		}
		a.Say("stop %s", s)
		pause := m.pause
		if slices.Contains(order[:i], a.Zone.source()) {
			// Without a majority, oned repeats its election forever, and ignores SIGTERM. systemd would kill it after 90 s.
			pause = m.pauseAndKill
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
		for _, stopped := range order[:i] { // their timers run while this server stops
			if _, err := a.server(stopped).runScript(ctx, "renew"); err != nil {
				return fmt.Errorf("%s: %w", stopped, err)
			}
		}
	}
	a.Say("all %d servers have stopped, and %s has every change", len(order), a.Zone.source())
	return nil
}

// checkLeader returns an error unless the copied server still leads the same servers in the same term.
func (a *Adoption) checkLeader(ctx context.Context, session string, status raftStatus, term int64) error {
	if status.state != raftLeader || status.term != term {
		return errNewerWrites
	}
	pool, err := serverPool(ctx, a.machine().dial, session, a.Zone.ID)
	if err == nil && !a.Zone.hasServers(pool) {
		err = errServersChanged
	}
	return err
}

// errServersChanged is returned if a zone has other servers than at the beginning of its adoption.
var errServersChanged = errors.New("the servers of the front-end have changed since the adoption began. Run `keepone adopt --undo`, and begin again")

// restoreZone cancels a switch that only some servers have confirmed. The others restart by themselves, but may be
// too few to elect a leader. keepone's front-end has not run, so no change is lost.
func (a *Adoption) restoreZone(ctx context.Context) error {
	// I1: once a server may have run again, the switch must not be continued, even after a reboot of this node.
	if err := a.enter(Restoring); err != nil {
		return err
	}
	a.Say("start the servers of the zone again")
	if err := errors.Join(a.runWhereInstalled(ctx, "undo")...); err != nil {
		return err
	}
	return errors.Join(errGivenUp, a.enter(Copying), a.Cluster.Resume(ctx, false))
}

// awaitLeader waits until a server of the restored zone leads it. oned starts no election in its first 15 seconds.
func (a *Adoption) awaitLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, silenceTimeout)
	defer cancel()
	a.Say("wait until the zone has elected a leader")
	errFollower := errors.New("not the leader")
	for {
		results := a.onEach(func(m Machine) error {
			session, err := m.session(ctx)
			if err != nil {
				return err
			}
			status, err := m.raftStatus(ctx, session)
			if err == nil && status.state != raftLeader {
				err = errFollower
			}
			return err
		})
		if i := slices.Index(results, nil); i >= 0 {
			a.Say("%s is the leader", a.Zone.Servers[i])
			return nil
		}
		if clock.Pause(ctx, time.Second) != nil {
			return fmt.Errorf("the servers were started, but have elected no leader: see oned.log there: %w", errors.Join(results...))
		}
	}
}

// forgetServers removes the old servers from the zone's list in the new front-end. A single oned ignores the list, but
// onezone and other tools would contact the old machines.
func (a *Adoption) forgetServers(ctx context.Context, session string) error {
	pool, err := serverPool(ctx, direct(a.Address), session, a.Zone.ID)
	for _, s := range pool {
		_, failed := call(ctx, direct(a.Address), "one.zone.delserver", session, []int{a.Zone.ID, s.ID})
		err = errors.Join(err, failed)
	}
	if err != nil {
		return fmt.Errorf("the front-end runs, but its zone still lists the old servers. Remove each with `onezone server-del %d ID`: %w", a.Zone.ID, err)
	}
	return nil
}
