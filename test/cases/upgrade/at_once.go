package upgrade

import (
	"context"
	"errors"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// atOnce upgrades a cluster that is too old for an upgrade node by node: all nodes in maintenance mode, while a client
// writes. The container of the release continues.
func (u *upgrade) atOnce(ctx context.Context, l *lab.Lab) (err error) {
	if u.Cluster, err = harness.Form(ctx, l); err != nil {
		return err
	}
	holder, epoch, err := u.Holder(ctx, u.AnyUp())
	if err != nil {
		return err
	}
	keepone := func(args ...string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := u.Keepone(ctx, u.Node(1), args...)
			return err
		}
	}
	return u.runSteps(ctx, []step{
		{"read what is stored", u.readStored},
		{"start the client", u.write},
		{"enter maintenance mode", keepone("maintenance", "on", "--for", "30m")},
		{"upgrade one node", func(ctx context.Context) error { return u.install(ctx, u.Node(1)) }},
		{"it says what to do, and changes nothing", u.explainsTooOld},
		{"upgrade the others", func(ctx context.Context) error {
			return errors.Join(u.install(ctx, u.Node(2)), u.install(ctx, u.Node(3)))
		}},
		{"they say what to do, and change nothing", u.explainsTooOld},
		{"finalize", u.finalize},
		{"leave maintenance mode", keepone("maintenance", "off")},
		{"nothing has moved", func(ctx context.Context) error {
			return errors.Join(awaitWhole(ctx, u.Cluster), u.StaysAt(ctx, holder, epoch))
		}},
		{"what was stored", u.kept},
		{"move the service, which mounts its volume with dirsync", keepone("switchover", harness.Service, "--yes")},
		{"start all nodes from their disks", u.coldStart},
		{"what was stored, after the start", u.kept},
		{"what the client wrote", func(context.Context) error { return u.written() }},
	})
}

// explainsTooOld checks that the status and a refused change on the first node name both ways to upgrade.
func (u *upgrade) explainsTooOld(ctx context.Context) error {
	ways := []string{"in maintenance mode", "keepone upgrade finalize", "node by node"}
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	return harness.Await(ctx, harness.FormLimit, "the advice for a cluster that is too old", func() error {
		status, _ := u.Keepone(ctx, u.Node(1), "status") // its exit code reports the problem
		_, err := u.Keepone(ctx, u.Node(1), "web", "token", "add", "ann", "--role", "view")
		if err == nil {
			return errors.New("a change was committed")
		}
		return errors.Join(harness.Contains("status", oneLine(status), ways), harness.Contains("the refusal", oneLine(err.Error()), ways))
	})
}
