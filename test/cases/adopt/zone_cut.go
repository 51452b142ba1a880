package adopt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// holdCommands is root's .bashrc on a server. It delays the command that /run/hold names until that file is removed, and
// then discards it, like a connection that hangs and breaks. With the file /run/deliver, the command runs instead.
const holdCommands = `case $(cat /run/hold 2>/dev/null) in
"") held=false ;;
copy) [[ $BASH_EXECUTION_STRING = rsync* ]] && held=true ;;
last-copy) [[ $BASH_EXECUTION_STRING = rsync* && -e /run/keepone-adopt/paused ]] && held=true ;;
*) [[ $BASH_EXECUTION_STRING = *"old.sh' '$(cat /run/hold)'"* ]] && held=true ;;
esac
if [ "$held" = true ]; then
	: >/run/held
	while [ -e /run/hold ]; do sleep 0.2; done
	rm /run/deliver 2>/dev/null || exit 255
fi
`

// zoneStep is a step of an adoption at which some servers hold a command of keepone.
type zoneStep struct {
	name    string
	command string
	holders func(leader oldServer) []oldServer
	elects  bool // the holders are a majority that accepts writes once their timers have fired
}

func onlyLeader(leader oldServer) []oldServer { return []oldServer{leader} }

func lastFollower(leader oldServer) []oldServer { return leader.others()[1:] }

var stepsOfCopy = []zoneStep{
	{name: "files are copied", command: "copy", holders: onlyLeader},
	{name: "one follower has stopped", command: "pause", holders: onlyLeader},
	{name: "the leader has stopped", command: "pause", holders: lastFollower},
	{name: "last copy", command: "last-copy", holders: onlyLeader},
}

var stepsOfSwitch = []zoneStep{
	{name: "only the leader is disabled", command: "move", holders: oldServer.others, elects: true},
	{name: "only the followers are disabled", command: "move", holders: onlyLeader},
}

// runUntilHeld starts keepone, and returns when the holders have received the command.
func (s *adoptSite) runUntilHeld(ctx context.Context, command string, holders []oldServer, args ...string) (*lab.Process, error) {
	if err := s.onServers(ctx, "rm -f /run/held; echo "+command+" >/run/hold", holders...); err != nil {
		return nil, err
	}
	r, err := s.Start(ctx, s.node, args...)
	if err != nil {
		return nil, err
	}
	if err := harness.Await(ctx, 3*time.Minute, "the command "+command, func() error { return s.onServers(ctx, "test -e /run/held", holders...) }); err != nil {
		return nil, fmt.Errorf("%w; keepone said: %s", err, r.Output())
	}
	return r, nil
}

var adoptZoneArguments = []string{"adopt", oldServers[0].target(), "--size", "2G", "--yes"}

// powerCutAt interrupts keepone while servers hold its command. It returns when the power is back.
type powerCutAt func(ctx context.Context, step zoneStep, holders []oldServer, r *lab.Process) error

// cutEachStep interrupts the adoption at each of the steps. Each time the whole zone runs again, with every
// acknowledged record. The same command then finishes the adoption.
func (s *adoptSite) cutEachStep(ctx context.Context, steps []zoneStep, cut powerCutAt) error {
	for _, step := range steps {
		if err := s.cutStep(ctx, step, cut); err != nil {
			return fmt.Errorf("power cut while: %s: %w", step.name, err)
		}
	}
	if _, err := s.Keepone(ctx, s.node, adoptZoneArguments...); err != nil {
		return err
	}
	if err := s.containerRuns(ctx); err != nil {
		return err
	}
	return s.t.Summarize(fmt.Sprintf("power-cuts=%d", len(steps)))
}

func (s *adoptSite) cutStep(ctx context.Context, step zoneStep, cut powerCutAt) error {
	s.Logf("power cut while: %s", step.name)
	leader, err := s.awaitLeader(ctx, oldServers...)
	if err != nil {
		return err
	}
	holders := step.holders(leader)
	r, err := s.runUntilHeld(ctx, step.command, holders, adoptZoneArguments...)
	if err != nil {
		return err
	}
	if step.command == "move" {
		disabled := lastFollower(leader)
		if step.elects {
			disabled = onlyLeader(leader)
		}
		if err := harness.Await(ctx, time.Minute, "a partial switch", func() error { return s.onServers(ctx, "test -e /etc/keepone-adopt/moved", disabled...) }); err != nil {
			return err
		}
	}
	if err := cut(ctx, step, holders, r); err != nil {
		return err
	}
	return s.zoneRuns(ctx)
}

// cutNodeAt cuts the power of keepone's node. After a partial switch, the timers of the other servers fire before the
// node returns.
func (s *adoptSite) cutNodeAt(ctx context.Context, step zoneStep, holders []oldServer, r *lab.Process) error {
	if err := s.node.Reset(ctx); err != nil {
		return err
	}
	_, _ = r.Wait(harness.AtOnce) // it exited with its node
	if err := s.onServers(ctx, "rm /run/hold", holders...); err != nil {
		return err
	}
	if step.command == "move" {
		const fireTimer = "sed -i 's/^OnActiveSec=.*/OnActiveSec=1/' /etc/systemd/system/keepone-adopt.timer && systemctl daemon-reload && " +
			"systemctl restart keepone-adopt.timer && timeout 60 sh -c 'until systemctl -q is-active opennebula; do sleep 0.2; done'"
		if err := s.onServers(ctx, fireTimer, holders...); err != nil {
			return err
		}
	}
	if step.elects { // these records are not in the volume
		if _, err := s.users.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
			return err
		}
	}
	return s.resume(ctx)
}

// cutServersAt cuts the power of the servers that hold the command, and boots them again.
func (s *adoptSite) cutServersAt(ctx context.Context, _ zoneStep, holders []oldServer, r *lab.Process) error {
	if err := errors.Join(s.cutServers(ctx, holders...), s.bootServers(ctx, holders...)); err != nil {
		return err
	}
	code, err := r.Wait(silenceBound)
	s.Logf("keepone adopt exited with %d: %s", code, r.Output())
	if err != nil {
		return err
	}
	if code == harness.ExitDone {
		return errors.New("the adoption succeeded although a server was restarted")
	}
	// keepone may have tried to start the zone before all servers had booted.
	return harness.Await(ctx, time.Minute, "the start of all servers", func() error {
		_, err := s.Keepone(ctx, s.node, "adopt", "--resume")
		return err
	})
}

// cutFromSwitch cuts the power of keepone's node during the switch and after it. If a timer fires before the node is
// back, the zone runs again. Otherwise the node finishes the adoption, whose undo is then interrupted too.
func cutFromSwitch(ctx context.Context, s *adoptSite) error {
	for _, step := range stepsOfSwitch {
		if err := s.cutStep(ctx, step, s.cutNodeAt); err != nil {
			return fmt.Errorf("power cut while: %s: %w", step.name, err)
		}
	}
	for _, duringSwitch := range []bool{true, false} {
		var r *lab.Process
		var err error
		if duringSwitch {
			r, err = s.runUntilHeld(ctx, "move", oldServers[2:], adoptZoneArguments...)
		} else if r, err = s.Start(ctx, s.node, adoptZoneArguments...); err == nil {
			err = awaitOutput(ctx, r, "is assigned to")
		}
		if err != nil {
			return err
		}
		if err := s.cutNode(ctx, r); err != nil {
			return err
		}
		if err := errors.Join(s.resume(ctx), s.containerRuns(ctx)); err != nil {
			return err
		}
		if err := s.cutUndo(ctx); err != nil {
			return fmt.Errorf("power cut during an undo: %w", err)
		}
	}
	return s.t.Summarize("power-cuts=6")
}

// cutNode cuts the power of keepone's node, and lets the servers accept commands again.
func (s *adoptSite) cutNode(ctx context.Context, r *lab.Process) error {
	if err := s.node.Reset(ctx); err != nil {
		return err
	}
	_, _ = r.Wait(harness.AtOnce) // it exited with its node
	return s.onServers(ctx, "rm -f /run/hold", oldServers...)
}

// cutUndo interrupts an undo that has started only one server.
func (s *adoptSite) cutUndo(ctx context.Context) error {
	s.users.Stop()
	r, err := s.runUntilHeld(ctx, "undo", oldServers[1:], undoArguments...)
	if err != nil {
		return err
	}
	if err := errors.Join(s.cutNode(ctx, r), s.resume(ctx)); err != nil {
		return err
	}
	return s.afterUndo(ctx)
}
