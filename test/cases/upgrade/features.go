package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

// features is what a release has stored.
type features struct {
	phone    *harness.Phone    // the target of notifications
	webToken string            // with the role view
	states   harness.TwoStates // before and after snapshot x
}

// listen starts the target of notifications.
func (f *features) listen(ctx context.Context, l *lab.Lab) (stop func(), err error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", harness.NotifyAddress)
	if err != nil {
		return nil, fmt.Errorf("listen for notifications: %w", err)
	}
	f.phone = &harness.Phone{Log: l.Logf}
	server := &http.Server{Handler: f.phone, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }()
	return func() { _ = server.Close() }, nil
}

// dailySnapshots adds a schedule of snapshots to the cluster document.
func dailySnapshots(c *harness.Cluster) {
	c.Document = strings.Replace(c.Document, "[service.volume]\n", "[service.volume]\ndaily_snapshots = 2\n", 1)
}

// useFeatures has the release store a web token, a snapshot and a backup.
func (u *upgrade) useFeatures(ctx context.Context) (err error) {
	if u.made.webToken, err = browser.Token(ctx, u.Cluster, "display", "view"); err != nil {
		return err
	}
	if u.made.states, err = u.SnapshotBetween(ctx); err != nil {
		return err
	}
	return u.BackUp(ctx, u.AnyUp(), " a full backup of ", "--init")
}

const changesOnly = " the changes since the last backup of "

// askOtherVersion takes a snapshot, makes a backup and rolls the volume back, from a node that does
// not have the holder's version.
func (u *upgrade) askOtherVersion(ctx context.Context) error {
	holder, _, err := u.Holder(ctx, u.AnyUp())
	if err != nil {
		return err
	}
	var asks *lab.Node
	for _, n := range u.Nodes() {
		if u.isNew(n) != u.isNew(holder) {
			asks = n
		}
	}
	if asks == nil {
		return errors.New("all nodes have the holder's version")
	}
	if err := errors.Join(u.BackUp(ctx, asks, changesOnly), u.written()); err != nil {
		return err
	}
	name := "from-" + asks.Name
	if _, err := u.TakeSnapshot(ctx, asks, name); err != nil {
		return err
	}
	kept := u.client
	if err := u.write(ctx); err != nil {
		return err
	}
	if err := u.written(); err != nil {
		return err
	}
	if _, err := u.RollBack(ctx, asks, name); err != nil {
		return err
	}
	if err := errors.Join(awaitWhole(ctx, u.Cluster), harness.TwoStates{Before: kept, After: u.client}.Present(ctx, false)); err != nil {
		return err
	}
	return u.write(ctx)
}

// featuresWork uses what the release has stored.
func (u *upgrade) featuresWork(ctx context.Context) error {
	n := u.AnyUp()
	at, err := browser.Serve(ctx, u.Cluster, n)
	if err != nil {
		return err
	}
	visitor := &browser.Requests{At: at, Token: u.made.webToken}
	if err := harness.Await(ctx, harness.FormLimit, "the web page with the old token", func() error { return visitor.Page(ctx) }); err != nil {
		return err
	}
	return harness.InTurn(
		func() error { return awaitWhole(ctx, u.Cluster) },
		func() error { return u.TargetsWork(ctx, u.made.phone) },
		func() error { return u.Says(ctx, n, []string{"volume", "snapshot", "list", harness.Service}, "daily-") },
		func() error { return u.backupsWork(ctx, n) },
		func() error { return u.made.states.Present(ctx, true) },
		func() error { _, err := u.RollBack(ctx, n, "x"); return err },
		func() error { return u.made.states.Present(ctx, false) },
	)
}

// backupsWork restores the chain that the release has begun, continues it, and does both again after its conversion.
func (u *upgrade) backupsWork(ctx context.Context, n *lab.Node) error {
	drill := func() error {
		return u.Says(ctx, n, []string{"drill", "restore", harness.Service, "--from", harness.BackupFolder})
	}
	backUp := func() error { return u.BackUp(ctx, n, changesOnly) }
	encrypt := func() error { return u.EncryptBackups(ctx, n) }
	return harness.InTurn(drill, backUp, encrypt, backUp, drill)
}
