package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

// The rounds of commits, and the commits in each.
const ackRounds, ackCommits = 10, 10

// createAndCompare creates a volume. While it is being filled it is mounted without dirsync: then
// commits on it are compared with commits on a running service's volume.
func (a *ackCase) createAndCompare(ctx context.Context, s ackService) error {
	if err := a.awaitRunning(ctx, formLimit); err != nil {
		return err
	}
	n, _, err := a.holder(ctx, a.anyUp())
	if err != nil {
		return err
	}
	if err := a.Tarball(n.Path(frontendTar), lab.Payload{Credentials: session}); err != nil {
		return err
	}
	if _, err := n.Exec(ctx, "mkfifo", slowTar); err != nil {
		return err
	}
	r, err := a.start(ctx, n, "volume", "create", s.name, "--size", ackSize, "--from", slowTar)
	if err != nil {
		return err
	}
	if err := await(ctx, saidBound, "the volume's unpacking", func() error { return contains("it", r.Output(), []string{"unpack " + slowTar}) }); err != nil {
		return errors.Join(err, fmt.Errorf("it said: %s", r.Output()))
	}
	if err := a.compare(ctx, n); err != nil {
		return err
	}
	if _, err := n.Exec(ctx, "sh", "-c", "cat "+frontendTar+" > "+slowTar); err != nil {
		return err
	}
	code, err := r.Wait(saidBound)
	if err == nil && code != 0 {
		err = fmt.Errorf("keepone volume create %s ended with %d: %s", s.name, code, r.Output())
	}
	return err
}

// compare times commits on two ext4 volumes of a node in turns, so that other load affects both:
// the running service's volume, and the one that is being filled.
func (a *ackCase) compare(ctx context.Context, n *lab.Node) error {
	mounts, err := mountsOf(n)
	if err != nil {
		return err
	}
	filled := slices.IndexFunc(mounts, func(m mount) bool {
		return strings.HasPrefix(m.dir, "/run/keepone/") && strings.HasSuffix(m.dir, "/mnt")
	})
	if filled < 0 || slices.Contains(mounts[filled].options, "dirsync") {
		return fmt.Errorf("expected a volume that is being filled, without dirsync: %v", mounts)
	}
	var with, without []float64
	for range ackRounds {
		one, err := a.timeCommits(ctx, n, volumeDir)
		if err != nil {
			return err
		}
		other, err := a.timeCommits(ctx, n, mounts[filled].dir)
		if err != nil {
			return err
		}
		with, without = append(with, one...), append(without, other...)
	}
	a.with, a.without = median(with), median(without)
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

// volumeDir returns where a holder mounts the service's volume.
const volumeDir = "/var/lib/keepone/volumes/" + service

type mount struct {
	dir     string
	options []string
}

// mountsOf lists a node's mounts.
func mountsOf(n *lab.Node) ([]mount, error) {
	path, err := n.LivePath("/proc/1/mounts")
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read mounts of %s: %w", n.Name, err)
	}
	var all []mount
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		all = append(all, mount{f[1], strings.Split(f[3], ",")})
	}
	return all, nil
}

// keepsNames returns an error unless the service's volume is mounted with dirsync (I8). With
// Pacemaker its agent does that.
func keepsNames(n *lab.Node) error {
	mounts, err := mountsOf(n)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(mounts, func(m mount) bool { return m.dir == volumeDir && slices.Contains(m.options, "dirsync") }) {
		return fmt.Errorf("the volume of %s is not mounted with dirsync on %s", service, n.Name)
	}
	return nil
}

// slowTar is a pipe, so that the case decides how long the unpacking takes.
const slowTar = "/var/lib/keepone/slow.tar"
