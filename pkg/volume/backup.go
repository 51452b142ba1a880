package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// MethodBackup backs a volume up: BackupRequest → api.Progress lines → BackupDone.
const MethodBackup = "backup"

// handleBackups adds the methods and the work of backups to the request server.
func (s *Server) handleBackups() {
	requests.Handle(s.Server, MethodBackup, rpc.AccessChange, s.backup)
	requests.Handle(s.Server, MethodListBackups, rpc.AccessRead, s.listBackups)
	requests.Handle(s.Server, MethodPrepareBackups, rpc.AccessChange, s.prepareBackups)
	requests.Handle(s.Server, MethodBackupKey, rpc.AccessChange, s.backupKey)
	requests.HandleWork(s.Server, workBackup, s.backupHere)
	requests.HandleWork(s.Server, workBackupSnapshot, s.takeForBackup)
}

// BackupRequest asks a node to back up the volume of a service.
type BackupRequest struct {
	Service   core.ServiceName
	Place     core.BackupPlace
	Prepare   bool // it has no backups yet
	Full      bool // make a full backup in any case
	FullAfter int  // number of incremental backups after which the next one is full
	Keep      int  // number of full backups that are kept, with the incremental ones after each

	// HasFullAfter and HasKeep mean that the operator has chosen the number. It overrides that of the schedule.
	HasFullAfter bool `json:",omitempty"`
	HasKeep      bool `json:",omitempty"`

	Claim  bool `json:",omitempty"` // take over a place that has the backups of another cluster or volume
	Verify bool `json:",omitempty"` // read all earlier backups again
}

// BackupDone is a backup that is complete and was read back.
type BackupDone struct {
	Full  bool
	Time  time.Time
	Bytes uint64
	File  string
	Busy  bool `json:",omitempty"` // another node is making it
	Plain bool `json:",omitempty"` // in a directory that is not encrypted
}

// backupSnapshots takes and removes snapshots of a service's volume, by the names that the image has.
type backupSnapshots interface {
	Take(ctx context.Context, service core.ServiceName, name string, say func(string)) error
	Remove(ctx context.Context, service core.ServiceName, name string) error
}

// ownSnapshots are snapshots that keepone takes and removes, from any node.
type ownSnapshots struct {
	server *Server
	by     requests.Caller
}

// workBackupSnapshot makes the holder take the snapshot for a backup. Only the backup is recorded as an event.
const workBackupSnapshot = "backup-snapshot"

// Take implements backupSnapshots.
func (o ownSnapshots) Take(ctx context.Context, service core.ServiceName, name string, say func(string)) error {
	holder, err := o.server.HolderOf(service)
	if err != nil {
		return err
	}
	order := snapshotOrder{Service: service, Name: strings.TrimPrefix(name, ceph.OwnPrefix)}
	if holder == "" {
		_, err = o.server.snapshotHere(ctx, order, say)
	} else {
		_, err = requests.Ask[Snapshots](ctx, o.server.Server, o.by, holder, workBackupSnapshot, order, say)
	}
	return err
}

func (s *Server) takeForBackup(ctx context.Context, _ string, order snapshotOrder, say func(string)) (Snapshots, error) {
	return s.snapshotHere(ctx, order, say)
}

// Remove implements backupSnapshots.
func (o ownSnapshots) Remove(ctx context.Context, service core.ServiceName, name string) error {
	return o.server.RemoveScheduled(ctx, service, strings.TrimPrefix(name, ceph.OwnPrefix))
}

// backup backs a volume up from this node. The service keeps running. The backup continues if the caller disconnects.
func (s *Server) backup(ctx context.Context, c requests.Caller, request BackupRequest, send func(any) error) (BackupDone, error) {
	b, err := s.newBackup(c, request)
	if err != nil {
		return BackupDone{}, err
	}
	return requests.Detach(ctx, s.Server, requests.NewProgress(ctx, send).Say, b.run)
}

// newBackup checks the request.
func (s *Server) newBackup(c requests.Caller, request BackupRequest) (*backupRun, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(request.Service)
	switch {
	case spec == nil:
		return nil, requests.NoService(request.Service)
	case request.Place == (core.BackupPlace{}) && spec.Backup.Place.To == "":
		return nil, rpc.Refuse("the cluster document has no [service.backup] destination for %s: specify one with --to", request.Service)
	case request.Place == (core.BackupPlace{}):
		request.Place = spec.Backup.Place
	}
	if isSameDestination(request.Place.To, spec.Backup.Place.To) { // other defaults would remove what the schedule keeps
		if !request.HasFullAfter {
			request.FullAfter = spec.Backup.FullAfter
		}
		if !request.HasKeep {
			request.Keep = spec.Backup.Keep
		}
	}
	if request.FullAfter < 0 || request.Keep < 1 {
		return nil, rpc.Refuse("at least one full backup has to be kept")
	}
	if err := s.mayBackUpLUN(spec.Volume, state.Services[request.Service]); err != nil {
		return nil, err
	}
	if err := request.Place.Check(); err != nil {
		return nil, rpc.Refuse("%v", err)
	}
	place, err := config.OpenPlace(request.Place, s.unseal)
	if err != nil {
		return nil, err
	}
	// No other cluster could decrypt the passwords. A stored document is valid, and a backup must not fail for it.
	document, _ := config.HidePasswords(state.Document.Text)
	return &backupRun{
		server: s, by: c.Name, snapshots: ownSnapshots{s, c},
		job: BackupJob{
			Ceph: s.Jobs.Ceph, Volume: spec.Volume, Service: request.Service, Place: place, Prepare: request.Prepare, Full: request.Full,
			FullAfter: request.FullAfter, Keep: request.Keep, Epoch: borrowedEpoch(state.Services[request.Service]),
			NodeNumber: s.nodeNumber(&state, spec.Volume), Document: document,
			Cluster: state.Cluster, Claim: request.Claim, Verify: request.Verify,
		},
	}, nil
}

// backupRun is one backup.
type backupRun struct {
	server    *Server
	by        string
	job       BackupJob
	snapshots backupSnapshots
	taken     bool // the image has a snapshot of this backup, or may have it
	busy      bool // another node is making a backup to the same place
	say       func(string)
	done      *BackupDone
}

// findKey gives the job the key of its directory. It runs the helper only if the cluster does not know the directory yet.
func (b *backupRun) findKey(ctx context.Context) error {
	if !b.job.Place.IsDirectory() {
		return nil
	}
	state := b.server.Cluster.State()
	stored, err := b.server.keyOf(&state, b.job.Place.To)
	if err != nil {
		return err
	}
	mayBeEncrypted := stored.Key != "" && !stored.InUse // its preparation may have been interrupted
	if !b.job.Prepare && b.job.Place.Key == "" && !mayBeEncrypted {
		b.job.Place.Key = stored.Key
		return nil
	}
	prepared, err := b.server.prepareDirectory(ctx, b.job, b.say)
	b.job.Place.Key = prepared.Key
	b.job.Prepare = false
	return err
}

// run makes the backup, and adds its result to the history unless it was refused.
func (b *backupRun) run(ctx context.Context, say func(string)) (BackupDone, error) {
	b.say = say
	backup, err := b.server.Begin(ctx, b.by, core.OperationBackup, b.job.Service, "")
	if err != nil {
		return BackupDone{}, err
	}
	defer backup.End()
	if err := b.findKey(ctx); err != nil {
		return BackupDone{}, err
	}
	err = b.server.Jobs.BackUp(ctx, b.job, func(news BackupNews) error { return b.follow(ctx, news) })
	if errors.Is(err, helper.ErrControl) && ctx.Err() == nil {
		b.cleanUp(ctx)
	}
	failure := fault.WithCode(err, fault.CodeBusy, fault.CodeBackupTarget)
	if failure != nil && !b.taken {
		b.busy = failure.Code == fault.CodeBusy
		return BackupDone{}, rpc.Refuse("%s", failure.Message)
	}
	b.recordResult(ctx, err)
	if err != nil {
		return BackupDone{}, err
	}
	b.done.Plain = b.job.Place.IsDirectory() && b.job.Place.Key == ""
	b.server.noteBackup(ctx, b.job.Service, backupResult{Time: b.done.Time.UTC(), To: b.job.Place.String(), Plain: b.done.Plain})
	return *b.done, nil
}

// recordResult adds the result to the history. Status has those of the schedule, which would fill the history.
func (b *backupRun) recordResult(ctx context.Context, err error) {
	if b.by == scheduler.Name {
		return
	}
	outcome := "done"
	if err != nil {
		outcome = "not done: " + err.Error()
	}
	b.server.AddEvent(ctx, core.AddEvent{
		EventKind: core.EventVolume, Service: b.job.Service, Node: b.server.Node,
		Reason: fmt.Sprintf("back up its volume to %s, requested by %s: %s", b.job.Place, b.by, outcome),
	})
}

// follow executes the helper's requests. It returns an error if a snapshot that the backup needs could not be taken.
func (b *backupRun) follow(ctx context.Context, news BackupNews) error {
	if news.Step != "" {
		b.say(news.Step)
	}
	if news.Done != nil {
		b.done = news.Done
	}
	if news.Health != nil {
		b.server.noteHealth(ctx, b.job.Service, b.job.Place, *news.Health)
	}
	for _, name := range news.Remove {
		if err := b.snapshots.Remove(ctx, b.job.Service, name); err != nil { // the next backup tries again
			b.say(fmt.Sprintf("snapshot %s is not removed: %v", name, err))
		}
	}
	if news.Take == "" {
		return nil
	}
	b.taken = true
	return b.snapshots.Take(ctx, b.job.Service, news.Take, b.say)
}

// cleanUp removes the snapshot of a backup whose helper was killed.
func (b *backupRun) cleanUp(ctx context.Context) {
	job := b.job
	job.TidyOnly = true
	if err := b.server.Jobs.BackUp(ctx, job, func(news BackupNews) error { return b.follow(ctx, news) }); err != nil {
		b.say("the next backup removes what this one has left: " + err.Error())
	}
}
