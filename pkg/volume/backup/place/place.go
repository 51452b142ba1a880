// Package place opens the places that can store backups: a directory, an image in a Ceph cluster, or a restic
// repository.
package place

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/restic"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// Open opens a place that already contains backups. own is the client for keepone's own Ceph cluster.
func Open(ctx context.Context, p core.BackupPlace, own cephcli.Client) (backup.Store, error) {
	return open(ctx, p, own, "")
}

// Prepare opens a place for the first backup of a service. One that has backups stays as it is.
func Prepare(ctx context.Context, p core.BackupPlace, own cephcli.Client, service core.ServiceName) (backup.Store, error) {
	return open(ctx, p, own, service)
}

func open(ctx context.Context, p core.BackupPlace, own cephcli.Client, prepareFor core.ServiceName) (backup.Store, error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	if name, ok := p.Image(); ok {
		return openImage(ctx, clientOf(p, own), name, prepareFor)
	}
	if at, ok := p.Repository(); ok {
		return openRestic(ctx, restic.Repository{At: at, PasswordFile: p.PasswordFile, Environment: p.Environment}, prepareFor != "")
	}
	if prepareFor != "" {
		return backup.Prepare(p.To, p.Key)
	}
	return backup.Open(p.To, p.Key)
}

// clientOf returns the client for the place's cluster. Its keyring is where Ceph's programs expect it.
func clientOf(p core.BackupPlace, own cephcli.Client) cephcli.Client {
	if p.CephConf == "" && p.CephUser == "" {
		return own
	}
	conf, user := cmp.Or(p.CephConf, own.Conf), cmp.Or(p.CephUser, own.User)
	cluster := strings.TrimSuffix(filepath.Base(conf), ".conf")
	return cephcli.Client{Conf: conf, User: user, Keyring: filepath.Join(filepath.Dir(conf), cluster+".client."+user+".keyring")}
}

// Policy returns the policy for a place. An image has one snapshot for each backup, and each of them is
// complete. So it keeps as many backups as a directory does.
func Policy(p core.BackupPlace, policy backup.Policy) backup.Policy {
	if _, ok := p.Image(); ok {
		return backup.Policy{Keep: policy.Keep * (policy.FullAfter + 1), AllComplete: true}
	}
	return policy
}

// Explain returns what an operator can do about an error of a place.
func Explain(p core.BackupPlace, err error) string {
	if errors.Is(err, restic.ErrNone) {
		err = backup.ErrNotPrepared
	}
	if !p.IsDirectory() {
		switch {
		case errors.Is(err, backup.ErrNotPrepared):
			return fmt.Sprintf("%s contains no keepone backups", p)
		case !errors.Is(err, backup.ErrBusy):
			return core.HidePasswords(fmt.Sprintf("use %s: %v", p, err))
		}
	}
	return backup.Explain(p.String(), err)
}

// feed pipes the output of write into a program. If write fails, the program gets only a part. It is not killed,
// because Ceph and restic would then wait for its locks.
func feed(ctx context.Context, write func(io.Writer) error, program func(context.Context, io.Reader) error) error {
	r, w := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := program(ctx, r)
		_ = r.CloseWithError(cmp.Or(err, io.ErrClosedPipe))
		ended <- err
	}()
	err := write(w)
	_ = w.Close()
	programErr := <-ended
	if err == nil || errors.Is(err, io.ErrClosedPipe) {
		return programErr
	}
	return err
}
