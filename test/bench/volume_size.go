package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// These time the commands that copy a whole volume, at the usual size and at ten times that.
func init() {
	for _, size := range []volumeSize{200, 2000} {
		name := fmt.Sprint("volume-", size)
		benches = append(benches, benchCase{
			name: name + "-restore", unit: "s", nodes: 3, runs: 1, run: size.backUpAndRestore,
			note:  "`keepone volume restore`. The phases have the time and the processor time of each command",
			views: []view{{name: name + "-backup-cpu", unit: "x rbd export", phase: "backup-to-export", mark: mark{Median: 1.5, Max: 1.5}}},
		}, benchCase{
			// It has its own cluster, because `leave` refuses a restored database that was not compared with the hosts.
			name: name + "-leave", unit: "s", nodes: 3, runs: 1, mark: mark{Median: 15, Max: 15}, run: size.leave,
			note: "the downtime of `keepone leave`",
		})
	}
}

// volumeSize is the data in a volume, in MiB. A fifth of it is in files of 10 KiB, and the rest in files of 20 MiB.
type volumeSize int

func (size volumeSize) backUpAndRestore(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	n := c.Node(1)
	m := jobMeter{node: n, phases: map[string]float64{}}
	restore := keeponeOn(ctx, c, n, "volume", "restore", harness.Service, "--from", harness.BackupFolder)
	err := harness.InTurn(
		func() error { return size.fill(ctx, c, m) },
		func() error { return m.timeExport(ctx, c) },
		func() error {
			return m.timeJob(ctx, "backup", func() error { return c.BackUp(ctx, n, "contains a full backup", "--init") })
		},
		func() error {
			_, err := replaceVolume(ctx, c, func() error { return m.timeJob(ctx, "restore", restore) })
			return err
		},
	)
	if err != nil {
		return harness.Sample{}, err
	}
	m.phases["backup-to-export"] = m.phases["backup-cpu"] / m.phases["export-cpu"]
	return harness.Sample{Value: m.phases["restore"], Phases: m.phases}, nil
}

func (size volumeSize) leave(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	n := c.Node(1)
	m := jobMeter{node: n, phases: map[string]float64{}}
	if err := size.fill(ctx, c, m); err != nil {
		return harness.Sample{}, err
	}
	if err := harness.Pass(ctx, time.Minute); err != nil { // `leave` copies the files of the last minute twice
		return harness.Sample{}, err
	}
	_, client, err := c.BusyHolder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	defer client.Stop()
	began := time.Now()
	if err := m.timeJob(ctx, "leave", keeponeOn(ctx, c, n, "leave", harness.Service, "--yes", "--keep-hooks")); err != nil {
		return harness.Sample{}, err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), harness.TakeoverBound); err != nil {
		return harness.Sample{}, err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	return harness.Sample{Value: client.GapAround(began).Length().Seconds(), Phases: m.phases}, harness.NothingLost(verdict)
}

// fill replaces the volume by a large one with data.
func (size volumeSize) fill(ctx context.Context, c *harness.Cluster, m jobMeter) error {
	const tarball = lab.SharedFolder + "/large.tar"
	const script = `cp "$0" "$1" && mkdir -p "$1.d/rootfs/root/small" && cd "$1.d" &&
		head -c "$2"M /dev/urandom | split -b 10K -a 4 - rootfs/root/small/ &&
		head -c "$3"M /dev/urandom | split -b 20M - rootfs/root/large- && tar -rf "$1" rootfs/root && rm -r "$1.d"`
	small := int(size) / 5
	if _, err := c.Node(1).Exec(ctx, "sh", "-c", script, harness.FrontendTar, tarball, strconv.Itoa(small), strconv.Itoa(int(size)-small)); err != nil {
		return err
	}
	// `rbd export` also needs time for the empty part.
	create := keeponeOn(ctx, c, m.node, "volume", "create", harness.Service, "--size", fmt.Sprint(size*3/2+200, "M"), "--from", tarball)
	holder, err := replaceVolume(ctx, c, func() error { return m.timeJob(ctx, "create", create) })
	if err == nil && holder == m.node { // the holder's own jobs would count too
		err = keeponeOn(ctx, c, m.node, "switchover", harness.Service, "--yes")()
	}
	return errors.Join(err, os.Remove(c.Shared("large.tar")))
}

// jobMeter records how long commands take on a node, and the processor time of their work.
type jobMeter struct {
	node   *lab.Node
	phases map[string]float64
}

func (m jobMeter) timeExport(ctx context.Context, c *harness.Cluster) error {
	const script = `rbd --id keepone export --no-progress "$0" "$1" && cat /proc/$$/stat`
	began := time.Now()
	stat, err := m.node.Exec(ctx, "sh", "-c", script, harness.Image, lab.SharedFolder+"/export")
	if err != nil {
		return err
	}
	m.phases["export"] = time.Since(began).Seconds()
	_, cpu, err := parseCPUTime(stat)
	m.phases["export-cpu"] = cpu.Seconds()
	return errors.Join(err, os.Remove(c.Shared("export")))
}

// timeJob counts the processor time of keeponed's child processes.
func (m jobMeter) timeJob(ctx context.Context, name string, run func() error) error {
	pid := strconv.Itoa(m.node.PID(ctx, lab.Daemon))
	_, before, err := cpuTime(ctx, m.node, pid)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := run(); err != nil {
		return err
	}
	m.phases[name] = time.Since(began).Seconds()
	if err := harness.Pass(ctx, 2*time.Second); err != nil { // the job exits after its last line
		return err
	}
	_, after, err := cpuTime(ctx, m.node, pid)
	m.phases[name+"-cpu"] = (after - before).Seconds()
	return err
}
