package kernel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	mapRuns = 20
	// huntingInterval is how long the kernel's client tries one monitor (CEPH_MONC_HUNT_INTERVAL).
	huntingInterval = 3 * time.Second
)

// mapInTurn maps an image again and again by monitors $1, and prints the milliseconds of each time.
// It writes to the kernel itself, because the program rbd takes seconds on an emulated machine.
const mapInTurn = `modprobe rbd single_major=Y; cd /sys/bus/rbd
secret=$(sed -n 's/.*key = //p' ` + lab.ClientKeyring + `)
for run in $(seq $2); do
	began=$(date +%s%N)
	echo "$1 name=keepone,secret=$secret,exclusive,noshare,lock_timeout=5 ` + lab.Pool + ` one -" >add_single_major || exit 1
	echo $((($(date +%s%N) - began) / 1000000))
	for try in $(seq 100); do
		for device in devices/*; do echo ${device#*/} >remove_single_major; done 2>/dev/null && break
		sleep 0.1 # udev reads a new device
	done
done`

// monitorLost measures mappings while one of three monitors does not answer. The kernel's client
// starts with one at random. It must not wait if it gets only those in quorum, as from keepone.
func monitorLost(ctx context.Context, t *lab.T) error {
	c, n := &harness.Cluster{Lab: t.Lab}, t.Node(1)
	if err := errors.Join(t.AddMonitors(ctx, 3), t.CreateImage(ctx, "one", 64), machines.GiveCeph(ctx, c, n)); err != nil {
		return err
	}
	all := []string{lab.MonitorAddress(0), lab.MonitorAddress(1), lab.MonitorAddress(2)}
	if _, err := mappings(ctx, t, "three monitors", all, mapRuns/2); err != nil {
		return err
	}
	if err := t.LoseMonitor(2); err != nil {
		return err
	}
	if _, err := mappings(ctx, t, "one of three has just vanished", all, 2); err != nil {
		return err
	}
	if err := t.AwaitMonitors(ctx, 2); err != nil {
		return err
	}
	lost, err := mappings(ctx, t, "one of three has vanished", all, mapRuns)
	if err != nil {
		return err
	}
	living, err := mappings(ctx, t, "the same, only monitors in quorum are used", all[:2], mapRuns)
	if err != nil {
		return err
	}
	return errors.Join(
		t.Expect(lost[mapRuns-1] >= huntingInterval/2, "a mapping that waits for the lost monitor: %v", lost),
		t.Expect(living[mapRuns-1] < huntingInterval, "no mapping that waits with the monitors in quorum: %v", living),
	)
}

// mappings maps the image several times and returns the sorted times.
func mappings(ctx context.Context, t *lab.T, name string, monitors []string, runs int) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, machines.FormLimit)
	defer cancel()
	out, err := t.Node(1).Exec(ctx, "sh", "-c", mapInTurn, "sh", strings.Join(monitors, ","), strconv.Itoa(runs))
	if err != nil {
		return nil, fmt.Errorf("map image with %s: %w: %s", name, err, out)
	}
	var took []time.Duration
	for _, word := range strings.Fields(out) {
		ms, err := strconv.Atoi(word)
		if err != nil {
			return nil, fmt.Errorf("map image with %s: %s", name, out)
		}
		took = append(took, time.Duration(ms)*time.Millisecond)
	}
	if len(took) != runs {
		return nil, fmt.Errorf("map image with %s: %d of %d times: %s", name, len(took), runs, out)
	}
	slices.Sort(took)
	t.Printf("%s: minimum %v, median %v, maximum %v of %d mappings", name, took[0], took[runs/2], took[runs-1], runs)
	return took, nil
}
