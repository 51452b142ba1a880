package install

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
)

// PrepareBackups prepares the destination of a service's backups in a running cluster. keyFile may be empty.
type PrepareBackups func(ctx context.Context, service core.ServiceName, place core.BackupPlace, keyFile string) error

// askForBackups asks for the destination of the front-end's daily backups.
func (f *firstNode) askForBackups(ctx context.Context, volume core.VolumeSpec) (core.BackupSpec, error) {
	if f.a.Asks && volume.HasSnapshots() {
		f.c.Notice("\nkeepone backs the front-end up every night: to a directory on a share that the nodes mount, or to rbd:POOL/IMAGE. " +
			"Until there is a backup, `keepone status` reminds you, unless you answer none.")
	}
	q := dialogue.Question{
		Key: "backup", Text: "Destination of backups, later, or none", Proposal: dialogue.Later,
		Check: func(answer string) error { return checkDestination(answer, volume) },
	}
	ask := f.a.Text
	if !volume.HasSnapshots() { // such a volume has no schedule
		ask = func(_ context.Context, q dialogue.Question) (string, error) { return f.a.Detected(q) }
	}
	answer, err := ask(ctx, q)
	switch {
	case err != nil || answer == dialogue.Later:
		return core.BackupSpec{}, err
	case answer == config.NoBackups:
		return core.BackupSpec{Declined: true}, nil
	}
	return core.BackupSpec{Place: core.BackupPlace{To: answer}}, nil
}

func checkDestination(answer string, volume core.VolumeSpec) error {
	if answer == dialogue.Later || answer == config.NoBackups {
		return nil
	}
	place := core.BackupPlace{To: answer}
	if !volume.HasSnapshots() {
		return errors.New("scheduled backups need a thin volume: answer later or none")
	}
	if _, isRestic := place.Repository(); isRestic {
		return errors.New("a restic repository needs further settings: answer later, and add them with `keepone config edit`")
	}
	if err := place.Check(); err != nil {
		return err
	}
	if info, err := os.Stat(answer); place.IsDirectory() && (err != nil || !info.IsDir()) {
		return fmt.Errorf("%s is not a directory on this node: mount the share and create it, or answer later", answer)
	}
	return nil
}

// backupAnswer returns the answer that describes a service's backups.
func backupAnswer(backup core.BackupSpec) string {
	switch {
	case backup.Declined:
		return config.NoBackups
	case backup.Place.To == "":
		return dialogue.Later
	}
	return backup.Place.To
}

// prepareDestination prepares the destination of the backups, and reports whether that is done. A failure leaves a working
// cluster, so it only becomes one of the next steps.
func (f *firstNode) prepareDestination(ctx context.Context) bool {
	service := f.plan.service
	if service == nil || service.Backup.Place.To == "" {
		return false
	}
	err := f.prepareBackups(ctx, service.Name, service.Backup.Place, f.a.Given["backup-key-file"])
	if err != nil {
		f.c.Notice("The destination of the backups is not prepared: %v.", err)
	}
	return err == nil
}
