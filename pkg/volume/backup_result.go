package volume

import (
	"context"
	"path"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// backupTable has a row for each service that has a backup, or whose backup has failed.
var backupTable = table.Table[backupResult]{Name: "backups"}

// backupResult is the newest backup of a service.
type backupResult struct {
	Time    time.Time `json:",omitzero"` // wall clock; zero if there is none
	To      string    `json:",omitempty"`
	Failure string    `json:",omitempty"` // of a later attempt by the schedule
	Plain   bool      `json:",omitempty"` // To is a directory that is not encrypted
}

// noteBackup records a backup that was read back, or an attempt by the schedule that failed.
func (s *Server) noteBackup(ctx context.Context, service core.ServiceName, result backupResult) {
	ctx, cancel := clock.WithTimeout(ctx, requests.EventTimeout)
	defer cancel()
	_, err := table.Commit(ctx, s.Cluster, func(state *core.State) (core.Command, error) { return result.command(state, service) })
	if err != nil {
		s.Log.Warn("a backup is missing in status", "service", string(service), "err", err)
	}
}

// command returns the command that records the result in s. The backup that is recorded last counts as the
// newest, because the clock of an earlier one may have been wrong. The history gets the first failure, and the first backup after it.
func (r backupResult) command(s *core.State, service core.ServiceName) (core.Command, error) {
	row, _ := backupTable.Get(s, string(service))
	last, reason := row.Value, ""
	switch {
	case r.Failure != "":
		r = backupResult{Time: last.Time, To: last.To, Plain: last.Plain, Failure: r.Failure}
		if last.Failure == "" {
			reason = core.BackupFailed + r.Failure
		}
	case last.Failure != "":
		reason = core.BackupWorks
	}
	r.To, r.Failure = publicText(r.To), publicText(r.Failure)
	put, err := backupTable.Put(s, string(service), r)
	put.Service = service
	if reason != "" {
		put.EventKind, put.Reason = core.EventBackup, publicText(reason)
		put.Facts = backupFacts(r.Failure != "")
	}
	return put, err
}

// noteEncrypted records that the newest backups in a directory are no longer plain.
func (s *Server) noteEncrypted(ctx context.Context, to string) error {
	for _, spec := range s.Cluster.State().Spec.Services {
		err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
			row, _ := backupTable.Get(state, string(spec.Name))
			if !row.Value.Plain || !isSameDestination(row.Value.To, to) {
				return nil, nil
			}
			row.Value.Plain = false
			return backupTable.Put(state, string(spec.Name), row.Value)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// isSameDestination compares two values of BackupPlace.To, without their passwords and a final slash.
func isSameDestination(a, b string) bool {
	return path.Clean(publicText(a)) == path.Clean(publicText(b))
}

// publicText returns a string that fits into a row and is safe for every caller to read.
func publicText(text string) string { return core.Truncate(core.HidePasswords(text), core.MaxText) }

// LastBackupChange returns when the result of a backup was last recorded for any service, or 0.
func LastBackupChange(s *core.State) core.Time {
	var last core.Time
	for _, row := range backupTable.All(s) {
		last = max(last, row.At)
	}
	return last
}
