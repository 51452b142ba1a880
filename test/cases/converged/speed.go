package converged

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// settingsReturn kills keeponed while it has changed the settings of its node's monitor. The next daemon restores them. On the other
// node, the command of keeponed's unit does it. An operator's own value returns too.
func settingsReturn(ctx context.Context, c *harness.Cluster) error {
	if err := c.AwaitSettled(ctx); err != nil {
		return err
	}
	lost, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	restarted := c.AnyUp(lost)
	stopped := c.AnyUp(lost, restarted)
	if _, err := tellMonitor(ctx, restarted, "config set paxos_propose_interval 0.75"); err != nil {
		return err
	}
	short := map[string]string{"paxos_propose_interval": "0.02", "paxos_min_wait": "0.02"}
	return harness.InTurn(
		func() error { return lost.PowerCut(ctx) },
		func() error {
			return errors.Join(awaitOverrides(ctx, restarted, short), awaitOverrides(ctx, stopped, short))
		},
		func() error { return errors.Join(restarted.Halt(ctx, lab.Daemon), stopped.Halt(ctx, lab.Daemon)) },
		func() error {
			return errors.Join(awaitOverrides(ctx, restarted, short), awaitOverrides(ctx, stopped, short))
		},
		func() error { return restarted.Start(ctx, lab.Daemon) },
		func() error {
			return awaitOverrides(ctx, restarted, map[string]string{"paxos_propose_interval": "0.75"})
		},
		func() error {
			_, err := stopped.Exec(ctx, c.BinDir+"/keeponed", "helper", "restore-monitors", harness.NodeFile)
			return err
		},
		func() error { return awaitOverrides(ctx, stopped, nil) },
		func() error { return stopped.Start(ctx, lab.Daemon) },
		func() error { return c.Recover(ctx) },
	)
}

func tellMonitor(ctx context.Context, n *lab.Node, command string) (string, error) {
	return harness.Sh(ctx, n, "ceph --admin-daemon /run/ceph/ceph-mon.*.asok "+command)
}

// awaitOverrides waits until a node's monitor has exactly these settings changed at runtime.
func awaitOverrides(ctx context.Context, n *lab.Node, want map[string]string) error {
	return harness.Await(ctx, harness.FormLimit, fmt.Sprintf("the settings %v in the monitor of %s", want, n.Name), func() error {
		text, err := tellMonitor(ctx, n, "config diff")
		if err != nil {
			return err
		}
		var response struct {
			Diff map[string]struct{ Override any }
		}
		if err := json.Unmarshal([]byte(text), &response); err != nil {
			return err
		}
		has := map[string]string{}
		for name, values := range response.Diff {
			isTiming := strings.HasPrefix(name, "paxos_") || name == "mon_election_timeout"
			if isTiming && values.Override != nil {
				has[name] = fmt.Sprint(values.Override)
			}
		}
		if !maps.Equal(has, want) {
			return fmt.Errorf("it has %v", has)
		}
		return nil
	})
}

// hangWithoutVMs freezes the holder with its monitor and OSD. It is cut off from the volume, and stays on.
func hangWithoutVMs(ctx context.Context, c *harness.Cluster) error {
	if err := c.AwaitSettled(ctx); err != nil {
		return err
	}
	f, err := c.FailOver(ctx, time.Minute, harness.Hang)
	if err != nil {
		return err
	}
	c.Logf("%s → %s in %.2f s, event %+v", f.From.Name, f.To.Name, f.Took().Seconds(), f.Event)
	if f.Event.Proof != "storage" {
		return fmt.Errorf("the failover has the proof %q", f.Event.Proof)
	}
	if f.From.BMC().OffOrders() > 0 {
		return fmt.Errorf("%s was powered off", f.From.Name)
	}
	return errors.Join(harness.NothingLost(f.Verdict), neverFailed(ctx, c, f.To))
}
