package cases

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// features is what a release has stored for the features of the levels 11 and 12.
type features struct {
	phone    *phone    // the target of notifications
	webToken string    // with the role view
	states   twoStates // before and after snapshot x
}

// listen starts the target of notifications.
func (f *features) listen(ctx context.Context, l *lab.Lab) (stop func(), err error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", notifyAddress)
	if err != nil {
		return nil, fmt.Errorf("listen for notifications: %w", err)
	}
	f.phone = &phone{log: l.Logf}
	server := &http.Server{Handler: f.phone, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }()
	return func() { _ = server.Close() }, nil
}

// dailySnapshots adds a schedule of snapshots to the cluster document.
func dailySnapshots(c *cluster) {
	c.document = strings.Replace(c.document, "[service.volume]\n", "[service.volume]\ndaily_snapshots = 2\n", 1)
}

// useFeatures has the release store a web token, a snapshot and a backup.
func (u *upgrade) useFeatures(ctx context.Context) (err error) {
	if u.made.webToken, err = u.webToken(ctx, "display", "view"); err != nil {
		return err
	}
	if u.made.states, err = u.snapshotBetween(ctx); err != nil {
		return err
	}
	return u.backUp(ctx, u.anyUp(), " a full backup of ", "--init")
}

const changesOnly = " the changes since the last backup of "

// askOtherVersion takes a snapshot, makes a backup and rolls the volume back, from a node that does
// not have the holder's version.
func (u *upgrade) askOtherVersion(ctx context.Context) error {
	holder, _, err := u.holder(ctx, u.anyUp())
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
	if err := errors.Join(u.backUp(ctx, asks, changesOnly), u.written()); err != nil {
		return err
	}
	name := "from-" + asks.Name
	if _, err := u.takeSnapshot(ctx, asks, name); err != nil {
		return err
	}
	kept := u.client
	if err := u.write(ctx); err != nil {
		return err
	}
	if err := u.written(); err != nil {
		return err
	}
	if _, err := u.rollBack(ctx, asks, name); err != nil {
		return err
	}
	if err := errors.Join(u.awaitWhole(ctx), twoStates{kept, u.client}.present(ctx, false)); err != nil {
		return err
	}
	return u.write(ctx)
}

// featuresWork uses what the release has stored.
func (u *upgrade) featuresWork(ctx context.Context) error {
	n := u.anyUp()
	at, err := u.serveWeb(ctx, n)
	if err != nil {
		return err
	}
	visitor := &webRequests{at: at, token: u.made.webToken}
	if err := await(ctx, formLimit, "the web page with the old token", func() error { return visitor.page(ctx) }); err != nil {
		return err
	}
	return inTurn(
		func() error { return u.awaitWhole(ctx) },
		func() error { return u.targetsWork(ctx, u.made.phone) },
		func() error { return u.says(ctx, n, []string{"volume", "snapshot", "list", service}, "daily-") },
		func() error { return u.backUp(ctx, n, changesOnly) },
		func() error { return u.says(ctx, n, []string{"drill", "restore", service, "--from", backupFolder}) },
		func() error { return u.made.states.present(ctx, true) },
		func() error { _, err := u.rollBack(ctx, n, "x"); return err },
		func() error { return u.made.states.present(ctx, false) },
	)
}
