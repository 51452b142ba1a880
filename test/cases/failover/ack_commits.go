package failover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// The rounds of commits, and the commits in each.
const ackRounds, ackCommits = 10, 10

// createAndCompare creates a volume. While it is being filled it is mounted without dirsync: then
// commits on it are compared with commits on a running service's volume.
func (a *ackCase) createAndCompare(ctx context.Context, s ackService) error {
	if err := a.AwaitRunning(ctx, harness.FormLimit); err != nil {
		return err
	}
	n, _, err := a.Holder(ctx, a.AnyUp())
	if err != nil {
		return err
	}
	if err := a.Tarball(n.Path(harness.FrontendTar), lab.Payload{Credentials: harness.Session}); err != nil {
		return err
	}
	if _, err := n.Exec(ctx, "mkfifo", slowTar); err != nil {
		return err
	}
	r, err := a.Start(ctx, n, "volume", "create", s.name, "--size", harness.SmallestXFS, "--from", slowTar)
	if err != nil {
		return err
	}
	if err := harness.Await(ctx, harness.SaidBound, "the volume's unpacking", func() error { return harness.Contains("it", r.Output(), []string{"unpack " + slowTar}) }); err != nil {
		return errors.Join(err, fmt.Errorf("it said: %s", r.Output()))
	}
	if err := a.compare(ctx, n); err != nil {
		return err
	}
	if _, err := n.Exec(ctx, "sh", "-c", "cat "+harness.FrontendTar+" > "+slowTar); err != nil {
		return err
	}
	code, err := r.Wait(harness.SaidBound)
	if err == nil && code != 0 {
		err = fmt.Errorf("keepone volume create %s ended with %d: %s", s.name, code, r.Output())
	}
	return err
}

// compare times commits on two ext4 volumes of a node in turns, so that other load affects both:
// the running service's volume, and the one that is being filled.
func (a *ackCase) compare(ctx context.Context, n *lab.Node) error {
	mounts, err := harness.MountsOf(n)
	if err != nil {
		return err
	}
	filled := slices.IndexFunc(mounts, func(m harness.Mount) bool {
		return strings.HasPrefix(m.Dir, "/run/keepone/") && strings.HasSuffix(m.Dir, "/mnt")
	})
	if filled < 0 || slices.Contains(mounts[filled].Options, "dirsync") {
		return fmt.Errorf("expected a volume that is being filled, without dirsync: %v", mounts)
	}
	var with, without []float64
	for range ackRounds {
		one, err := a.timeCommits(ctx, n, harness.VolumeDir)
		if err != nil {
			return err
		}
		other, err := a.timeCommits(ctx, n, mounts[filled].Dir)
		if err != nil {
			return err
		}
		with, without = append(with, one...), append(without, other...)
	}
	a.with, a.without = harness.Median(with), harness.Median(without)
	return nil
}

// timeCommits returns the milliseconds that each commit took.
func (a *ackCase) timeCommits(ctx context.Context, n *lab.Node, dir string) ([]float64, error) {
	out, err := n.Exec(ctx, filepath.Join(a.BinDir, lab.FrontendProgram), "commits", dir, strconv.Itoa(ackCommits))
	if err != nil {
		return nil, err
	}
	times := make([]float64, 0, ackCommits)
	for _, word := range strings.Fields(out) {
		ms, err := strconv.ParseFloat(word, 64)
		if err != nil {
			return nil, fmt.Errorf("read commit times: %w", err)
		}
		times = append(times, ms)
	}
	if len(times) != ackCommits {
		return nil, fmt.Errorf("%d commits were timed, expected %d", len(times), ackCommits)
	}
	return times, nil
}

// slowTar is a pipe, so that the case decides how long the unpacking takes.
const slowTar = "/var/lib/keepone/slow.tar"
