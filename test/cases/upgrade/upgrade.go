package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
	"github.com/keepone-ha/keepone/test/released"
)

// The folders of the programs, below the lab's work folder.
const (
	oldDir = "old" // of a release
	newDir = "new" // of this version
)

// release is a released commit, from which a cluster can be upgraded (docs/dev/formats.md).
type release released.Release

// withNewSetting adds a setting at which the members of the previous release would halt.
func withNewSetting(document string) string {
	return strings.Replace(document, "[service.volume]", harness.NoBackups+"[service.volume]", 1)
}

func withLongerStart(document string) string {
	return strings.Replace(document, `start_limit = "30s"`, `start_limit = "31s"`, 1)
}

// prepare puts the programs of the release and of this version into a lab's work folder.
func (r release) prepare(ctx context.Context, host *lab.Host, work string) error {
	if err := host.CopyPrograms(filepath.Join(work, newDir)); err != nil {
		return err
	}
	return host.BuildPrograms(ctx, r.Commit, filepath.Join(work, oldDir))
}

// upgrade is a cluster during its upgrade from a release to this version.
type upgrade struct {
	*harness.Cluster
	from release
	done []*lab.Node // nodes with this version

	client  *lab.Client  // writes during the upgrade
	written func() error // stops the client, and checks its records
	made    features
	before  stored
}

// nodeByNode forms a cluster with the programs of the previous release, and upgrades it node by node while a client
// writes. Its logs are too short for a Raft snapshot: TestReleasedDisksOpenAndFinalize opens one of each release.
func (u *upgrade) nodeByNode(ctx context.Context, l *lab.Lab) error {
	// With a preference the order of candidates does not depend on the leader.
	prefer := func(c *harness.Cluster) {
		c.Document = strings.Replace(c.Document, "[[service]]\n", "[[service]]\nprefer = [\"n1\", \"n2\"]\n", 1)
	}
	stop, err := u.made.listen(ctx, l)
	if err != nil {
		return err
	}
	defer stop()
	if u.Cluster, err = harness.Form(ctx, l, prefer, harness.Notified, dailySnapshots); err != nil {
		return err
	}
	return u.runSteps(ctx, []step{
		{"use the features of the release", u.useFeatures},
		{"read what is stored", u.readStored},
		{"start the client", u.write},
		{"upgrade the node that would take over", u.upgradeNext},
		{"this version works with the volume of an older holder", u.askOtherVersion},
		{"failover from the release to this version", func(ctx context.Context) error { return u.failOverTo(ctx, true) }},
		{"the release works with the volume of a newer holder", u.askOtherVersion},
		{"failover from this version to the release", func(ctx context.Context) error { return u.failOverTo(ctx, false) }},
		{"upgrade the node that waits", u.upgradeIdle},
		{"this version leads the release", func(ctx context.Context) error {
			u.before.document = withLongerStart(u.before.document)
			return u.leadOlder(ctx)
		}},
		{"upgrade the holder under its running container", u.upgradeHolder},
		{"a new setting is refused", u.refuseNewSetting},
		{"finalize", u.finalize},
		{"what was stored", u.kept},
		{"start all nodes from their disks", u.coldStart},
		{"what was stored, after the start", u.kept},
		{"what the client wrote", func(context.Context) error { return u.written() }},
		{"what the features stored", u.featuresWork},
		{"a new setting is accepted", u.applyNewSetting},
	})
}

// step is a part of a case.
type step struct {
	name string
	do   func(context.Context) error
}

func (u *upgrade) runSteps(ctx context.Context, steps []step) error {
	for _, s := range steps {
		u.Logf("== %s", s.name)
		if err := s.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func (u *upgrade) stopClient() {
	if u.client != nil {
		u.client.Stop()
	}
}

// write starts a client.
func (u *upgrade) write(ctx context.Context) (err error) {
	u.client, u.written, err = u.Writing(ctx)
	return err
}

// awaitWhole waits until the service runs and every other node could take it.
func awaitWhole(ctx context.Context, c *harness.Cluster) error {
	if err := c.AwaitOnline(ctx, harness.FormLimit); err != nil {
		return err
	}
	return errors.Join(c.AwaitRunning(ctx, harness.FormLimit), c.AwaitCandidates(ctx, harness.FormLimit))
}

func (u *upgrade) isNew(n *lab.Node) bool { return slices.Contains(u.done, n) }

// upgradeNode installs this version on a node. Nothing moves, and the service answers all the time.
func (u *upgrade) upgradeNode(ctx context.Context, n *lab.Node) error {
	holder, epoch, err := u.Holder(ctx, u.AnyUp())
	if err != nil {
		return err
	}
	if err := u.install(ctx, n); err != nil {
		return err
	}
	return errors.Join(awaitWhole(ctx, u.Cluster), u.StaysAt(ctx, holder, epoch))
}

// install replaces a node's programs and restarts guard and daemon, as the package and the manual do.
func (u *upgrade) install(ctx context.Context, n *lab.Node) error {
	if err := n.InstallPrograms(newDir); err != nil {
		return err
	}
	for _, p := range []lab.Program{lab.Guard, lab.Daemon} {
		if err := errors.Join(n.Stop(ctx, p), n.Start(ctx, p)); err != nil {
			return err
		}
	}
	u.done = append(u.done, n)
	return nil
}

func (u *upgrade) upgradeNext(ctx context.Context) error {
	next, err := u.next(ctx, func(*lab.Node) bool { return true })
	if err != nil {
		return err
	}
	return u.upgradeNode(ctx, next)
}

// lineHolds is how long the order of candidates must stay the same. A leader uses the last report
// of a restarted daemon until the new one has checked its storage.
const lineHolds = 3 * time.Second

// next waits until a suitable node has been the first candidate for a while, and returns it.
func (u *upgrade) next(ctx context.Context, fits func(*lab.Node) bool) (next *lab.Node, err error) {
	var since time.Time
	err = harness.Await(ctx, harness.FormLimit, "a fitting node first in line", func() error {
		s, err := u.Status(ctx, u.AnyUp())
		if err != nil {
			return err
		}
		line := s.Services[0].Next
		if len(line) == 0 || !fits(u.Named(line[0])) {
			next = nil
			return fmt.Errorf("in line are %v", line)
		}
		if first := u.Named(line[0]); first != next {
			next, since = first, time.Now()
		}
		if time.Since(since) < lineHolds {
			return fmt.Errorf("%s is first in line only just", next.Name)
		}
		return nil
	})
	return next, err
}

// failOverTo cuts the holder's power, and expects the service on a node of the other version. The
// old holder returns with its programs.
func (u *upgrade) failOverTo(ctx context.Context, newer bool) error {
	undrain, err := u.lineUp(ctx, newer)
	if err != nil {
		return err
	}
	if _, err := u.next(ctx, func(n *lab.Node) bool { return u.isNew(n) == newer }); err != nil {
		return err
	}
	t, err := u.FailOver(ctx, harness.TakeoverBound, harness.PowerCut)
	if err != nil {
		return err
	}
	u.Logf("%s → %s in %.2f s, %s", t.From.Name, t.To.Name, t.Took().Seconds(), t.Verdict)
	if err := harness.NothingLost(t.Verdict); err != nil {
		return err
	}
	if e := t.Event; e.From != t.From.Name || e.To != t.To.Name || e.Proof != "bmc-off" {
		return fmt.Errorf("the history has another failover: %+v", e)
	}
	if u.isNew(t.From) == newer || u.isNew(t.To) != newer {
		return fmt.Errorf("%s and %s have the same version", t.From.Name, t.To.Name)
	}
	if err := errors.Join(t.From.PowerOn(ctx), undrain()); err != nil {
		return err
	}
	return awaitWhole(ctx, u.Cluster)
}

// lineUp moves the service to a node of the version that is to be lost, and drains the others of that version. A
// rollback or a change of leaders may have changed the holder and the order of candidates.
func (u *upgrade) lineUp(ctx context.Context, newer bool) (undrain func() error, err error) {
	holder, _, err := u.Holder(ctx, u.AnyUp())
	if err != nil {
		return nil, err
	}
	same := slices.DeleteFunc(slices.Clone(u.Nodes()), func(n *lab.Node) bool { return u.isNew(n) == newer })
	if !slices.Contains(same, holder) {
		holder = same[0]
		if _, err := u.Keepone(ctx, holder, "switchover", harness.Service, "--to", holder.Name, "--yes"); err != nil {
			return nil, err
		}
	}
	each := func(command ...string) (err error) {
		for _, n := range same {
			if n != holder {
				_, failed := u.Keepone(ctx, n, append(command, n.Name)...)
				err = errors.Join(err, failed)
			}
		}
		return err
	}
	return func() error { return each("undrain") }, each("drain", "--yes")
}

func (u *upgrade) upgradeIdle(ctx context.Context) error {
	holder, _, err := u.Holder(ctx, u.AnyUp())
	if err != nil {
		return err
	}
	for _, n := range u.Nodes() {
		if n != holder && !u.isNew(n) {
			return u.upgradeNode(ctx, n)
		}
	}
	return errors.New("no node is left but the holder")
}

// leadOlder restarts the holder's daemon, the last one of the release, so that another node
// leads. It follows, and applies a change of the document. While it is down, both versions apply
// its log to a State.
func (u *upgrade) leadOlder(ctx context.Context) error {
	holder, epoch, err := u.Holder(ctx, u.AnyUp())
	if err != nil {
		return err
	}
	if err := holder.Stop(ctx, lab.Daemon); err != nil {
		return err
	}
	if err := errors.Join(u.applyAlike(ctx, holder), harness.Boot(ctx, holder), awaitWhole(ctx, u.Cluster)); err != nil {
		return err
	}
	s, err := u.Status(ctx, holder)
	if err != nil {
		return err
	}
	if s.Leader == "" || s.Leader == holder.Name {
		return fmt.Errorf("%q leads", s.Leader)
	}
	const file = "/tmp/cluster.toml"
	if err := u.Edit(ctx, holder, file, withLongerStart); err != nil {
		return err
	}
	_, err = u.Keepone(ctx, holder, "config", "apply", file)
	return errors.Join(err, u.StaysAt(ctx, holder, epoch))
}

// upgradeHolder upgrades the last node. The release's container continues, by the records in
// /run.
func (u *upgrade) upgradeHolder(ctx context.Context) error {
	holder, _, err := u.Holder(ctx, u.AnyUp())
	if err != nil {
		return err
	}
	before, err := u.running(ctx, holder)
	if err != nil {
		return err
	}
	if err := u.upgradeNode(ctx, holder); err != nil {
		return err
	}
	after, err := u.running(ctx, holder)
	if err == nil && after != before {
		err = fmt.Errorf("the records in /run were\n%s\nand are\n%s", before, after)
	}
	return err
}

// running returns a node's records in /run of the running service. They name the container's init,
// the mapper and the storage client.
func (u *upgrade) running(ctx context.Context, n *lab.Node) (string, error) {
	return n.Exec(ctx, "sh", "-c", "cd /run/keepone && cat instance services/"+harness.Service+"/record.json services/"+harness.Service+"/mapper.json")
}

// finalize enables the new version's features. There is nothing to finalise while this version has
// the level of the release.
func (u *upgrade) finalize(ctx context.Context) error {
	levels := map[string]string{}
	for _, dir := range []string{oldDir, newDir} {
		out, err := exec.CommandContext(ctx, filepath.Join(u.Work, dir, "keeponed"), "--version").Output()
		if err != nil {
			return fmt.Errorf("ask version: %w", err)
		}
		_, levels[dir], _ = strings.Cut(string(out), ", level ")
	}
	if levels[oldDir] == levels[newDir] {
		return u.Says(ctx, u.Node(1), []string{"upgrade", "finalize", "--yes"}, "already")
	}
	return harness.Await(ctx, harness.FormLimit, "a report of every node's new version", func() error {
		return u.Says(ctx, u.Node(1), []string{"upgrade", "finalize", "--yes"}, "Done")
	})
}

// coldStart cuts the power of all nodes at once, compares their disks, and restores the power. It repeats that if the cut
// has interrupted the replication of an entry.
func (u *upgrade) coldStart(ctx context.Context) error {
	const attempts = 3
	var err error
	for range attempts {
		err = u.sameDisks(ctx)
		if !errors.Is(err, errUnevenLogs) {
			break
		}
		if err := u.powerCycleAll(ctx); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	return u.powerCycleAll(ctx)
}

func (u *upgrade) powerCycleAll(ctx context.Context) error {
	for _, n := range u.Nodes() {
		if err := n.PowerCut(ctx); err != nil {
			return err
		}
	}
	for _, n := range u.Nodes() {
		if err := n.PowerOn(ctx); err != nil {
			return err
		}
	}
	return awaitWhole(ctx, u.Cluster)
}

// applyNewSetting applies a document with a setting that the release does not know.
func (u *upgrade) applyNewSetting(ctx context.Context) error {
	const file = "/tmp/new-setting.toml"
	if err := u.Edit(ctx, u.Node(1), file, withNewSetting); err != nil {
		return err
	}
	out, err := u.Keepone(ctx, u.Node(1), "config", "apply", "--yes", file)
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// refuseNewSetting checks that the setting waits for `keepone upgrade finalize`, although every node runs this version.
func (u *upgrade) refuseNewSetting(ctx context.Context) error {
	err := u.applyNewSetting(ctx)
	if err == nil {
		return errors.New("the setting was accepted")
	}
	return harness.Contains("config apply", strings.Join(strings.Fields(err.Error()), " "), []string{"keepone upgrade finalize"})
}
