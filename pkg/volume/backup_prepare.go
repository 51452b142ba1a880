package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodPrepareBackups prepares a destination, without a backup: PrepareRequest → api.Progress lines → Prepared.
const MethodPrepareBackups = "backup-prepare"

// PrepareRequest prepares a new destination, or encrypts a plain directory. It needs no volume.
type PrepareRequest struct {
	Service core.ServiceName // not needed for a directory
	Place   core.BackupPlace // with Key if the operator supplies one
	Encrypt bool             `json:",omitempty"`
}

// Prepared is a destination that is ready for backups.
type Prepared struct {
	Key string `json:",omitempty"` // with which a directory is encrypted
}

// prepareTimeout allows for restic with a remote repository, which may take two minutes to fail.
const prepareTimeout = 5 * time.Minute

func (s *Server) prepareBackups(ctx context.Context, _ requests.Caller, request PrepareRequest, send func(any) error) (Prepared, error) {
	if err := request.Place.Check(); err != nil {
		return Prepared{}, rpc.Refuse("%v", err)
	}
	state := s.Cluster.State()
	isDirectory := request.Place.IsDirectory()
	switch {
	case request.Encrypt && !isDirectory:
		return Prepared{}, rpc.Refuse("only a directory can be encrypted")
	case !isDirectory && state.Spec.Service(request.Service) == nil:
		return Prepared{}, requests.NoService(request.Service)
	}
	place, err := config.OpenPlace(request.Place, s.unseal)
	if err != nil {
		return Prepared{}, err
	}
	job := BackupJob{Ceph: s.Jobs.Ceph, Service: request.Service, Place: place, Prepare: !request.Encrypt, Encrypt: request.Encrypt}
	return requests.Detach(ctx, s.Server, requests.NewProgress(ctx, send).Say, func(ctx context.Context, say func(string)) (Prepared, error) {
		if isDirectory {
			return s.prepareDirectory(ctx, job, say)
		}
		return s.runPrepare(ctx, job, say)
	})
}

// prepareDirectory creates, encrypts or only opens a directory, as the job says, and stores its key in the cluster. The
// job's place has a key only if the operator has supplied it.
func (s *Server) prepareDirectory(ctx context.Context, job BackupJob, say func(string)) (Prepared, error) {
	state := s.Cluster.State()
	path, supplied := job.Place.To, job.Place.Key
	if state.Level < core.LevelSafeDefaults {
		if job.Encrypt || supplied != "" {
			return Prepared{}, rpc.Refuse("older versions can't read encrypted backups: run `keepone upgrade finalize` first")
		}
		return s.runPrepare(ctx, job, say)
	}
	mayChange := job.Prepare || job.Encrypt
	stored, err := s.keyOf(&state, path)
	if err == nil && mayChange && supplied == "" {
		stored, err = s.reserveKey(ctx, path)
	}
	if err != nil {
		return Prepared{}, err
	}
	job.Place.Key = strings.TrimSpace(supplied + "\n" + stored.Key)
	job.MayBePlain = !stored.InUse && (mayChange || supplied == "")
	prepared, err := s.runPrepare(ctx, job, say)
	if err != nil || prepared.Key == "" {
		return prepared, err
	}
	if err := s.useKey(ctx, path, prepared.Key, containsKeys(supplied, prepared.Key)); err != nil {
		return Prepared{}, err
	}
	return prepared, s.noteEncrypted(ctx, path)
}

// runPrepare runs the helper for a job that makes no backup.
func (s *Server) runPrepare(ctx context.Context, job BackupJob, say func(string)) (Prepared, error) {
	if !job.Encrypt { // which takes as long as the copy
		var cancel context.CancelFunc
		ctx, cancel = clock.WithTimeout(ctx, prepareTimeout)
		defer cancel()
	}
	job.PrepareOnly = true
	var prepared Prepared
	hasBegun := false
	err := s.Jobs.BackUp(ctx, job, func(news BackupNews) error {
		if news.Step != "" {
			hasBegun = true
			say(news.Step)
		}
		if news.Prepared != nil {
			prepared = *news.Prepared
		}
		return nil
	})
	if failure := fault.WithCode(err, fault.CodeBackupTarget); failure != nil && !hasBegun {
		return Prepared{}, rpc.Refuse("%s", failure.Message)
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return Prepared{}, fmt.Errorf("%s has not responded within %s", job.Place, prepareTimeout)
	}
	return prepared, err
}

// openPlace decrypts the secrets of a place for backups, and adds the key of a directory unless it has one.
func (s *Server) openPlace(p core.BackupPlace) (core.BackupPlace, error) {
	if !p.IsDirectory() || p.Key != "" {
		return config.OpenPlace(p, s.unseal)
	}
	state := s.Cluster.State()
	stored, err := s.keyOf(&state, p.To)
	if stored.InUse {
		p.Key = stored.Key
	}
	return p, err
}

func (s *Server) unseal(sealed string) (string, error) { return s.Keys.Unseal(sealed) }
