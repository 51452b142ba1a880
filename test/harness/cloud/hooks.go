package cloud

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

// This file checks that a real OpenNebula runs the hook of each call that it accepts, also during a start and a stop.

const (
	hookScript = "/var/lib/one/remotes/hooks/lab-record.sh"
	hookLog    = "/var/lib/one/lab-hooks.log"
	// recordHook notes the number of each record, which is the name of a document.
	recordHook = "#!/bin/sh\nbase64 -d | grep -o 'NAME = [0-9]*' | head -n 1 | cut -d ' ' -f 3 >>" + hookLog + "\n"
)

// recordingHook is the hook's ID.
type recordingHook int

func addRecordingHook(ctx context.Context, c *harness.Cluster) (recordingHook, error) {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return 0, err
	}
	if err := c.Inside(ctx, holder, "sh", "-c", `printf %s "$0" >"$1" && chmod 755 "$1"`, recordHook, hookScript); err != nil {
		return 0, err
	}
	template := "NAME = lab-record\nTYPE = api\nCALL = one.document.allocate\nARGUMENTS = \"$API\"\nARGUMENTS_STDIN = yes\nCOMMAND = " + hookScript
	id, err := (&Cloud{Cluster: c}).Allocate(ctx, "hook", template)
	// The hook server subscribes to the new hook when it gets the event of that call.
	return recordingHook(id), errors.Join(err, harness.Pass(ctx, 2*time.Second))
}

// MoveWithHooks moves the front-end while a client writes, and returns for how long the client got no response. It fails if an
// acknowledged record is lost or has not run its hook, or if a driver counts as failed.
func MoveWithHooks(ctx context.Context, c *harness.Cluster) (time.Duration, error) {
	return interruptWithHooks(ctx, c, func(holder *lab.Node) (*lab.Node, error) {
		next := c.AnyUp(holder)
		_, err := c.Keepone(ctx, holder, "switchover", harness.Service, "--to", next.Name, "--yes")
		return next, err
	})
}

// RestartWithHooks is MoveWithHooks for a restart on the same node.
func RestartWithHooks(ctx context.Context, c *harness.Cluster) (time.Duration, error) {
	return interruptWithHooks(ctx, c, func(holder *lab.Node) (*lab.Node, error) {
		_, err := c.Keepone(ctx, holder, "service", "restart", harness.Service, "--yes")
		return holder, err
	})
}

// interruptWithHooks calls interrupt, which stops and starts the front-end, and returns its next holder.
func interruptWithHooks(ctx context.Context, c *harness.Cluster, interrupt func(holder *lab.Node) (*lab.Node, error)) (time.Duration, error) {
	if _, err := harness.Once(c, func() (recordingHook, error) { return addRecordingHook(ctx, c) }); err != nil {
		return 0, err
	}
	holder, client, err := c.BusyHolder(ctx)
	if err != nil {
		return 0, err
	}
	defer client.Stop()
	began := time.Now()
	next, err := interrupt(holder)
	if err != nil {
		return 0, err
	}
	if _, err := client.AwaitAck(ctx, time.Now().Add(time.Second), 10*time.Second); err != nil {
		return 0, err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	return client.GapAround(began).Length(), errors.Join(err, harness.NothingLost(verdict), awaitHooks(ctx, next, client.Records()),
		c.Inside(ctx, next, harness.HostProgram, "drivers"))
}

// awaitHooks waits until the hook has run for each record.
func awaitHooks(ctx context.Context, holder *lab.Node, records []uint64) error {
	return harness.Await(ctx, time.Minute, "the hook of each record", func() error {
		text, err := holder.Exec(ctx, "tail", "-n", "10000", harness.VolumeDir+"/rootfs"+hookLog)
		if err != nil {
			return err
		}
		ran := strings.Fields(text)
		missing := slices.DeleteFunc(slices.Clone(records), func(n uint64) bool { return slices.Contains(ran, strconv.FormatUint(n, 10)) })
		if len(missing) > 0 {
			return fmt.Errorf("of the records %v, it has not run for %v", records, missing)
		}
		return nil
	})
}
