package volume

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// damageTable has a row for each service that has backups which can't be restored.
var damageTable = table.Table[backupDamage]{Name: "backup-damage"}

// backupDamage describes the backups at one destination.
type backupDamage struct {
	backup.Health
	To    string
	IsNew bool `json:",omitempty"` // more backups are unusable than at the check before
}

func addDamageProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, svc := range s.Services {
		if d, has := damageOf(&snapshot.State, core.ServiceName(svc.Name)); has && d.isUrgent() {
			list.Add(d.finding(svc.Name))
		}
	}
}

// damageOf returns the damage at a destination that the service still uses.
func damageOf(state *core.State, service core.ServiceName) (backupDamage, bool) {
	row, has := damageTable.Get(state, string(service))
	return row.Value, has && usesDestination(state, service, row.Value.To)
}

// usesDestination reports whether the schedule or the newest backup of a service has this destination.
func usesDestination(state *core.State, service core.ServiceName, to string) bool {
	spec := state.Spec.Service(service)
	if spec == nil {
		return false
	}
	newest, _ := backupTable.Get(state, string(service))
	return isSameDestination(to, newest.Value.To) || isSameDestination(to, spec.Backup.Place.To)
}

// isUrgent reports whether the damage is a warning. Older damage is only a notice, because it lasts until its backups expire.
func (d backupDamage) isUrgent() bool { return d.IsNew || d.NewestIsLost }

func (d backupDamage) finding(service string) status.Finding {
	f := status.Finding{
		Kind: kindDamage, Subject: status.AboutService(service), Variant: "damaged",
		Title:  status.Fact("%d of its backups in %s can't be restored", d.Unusable, d.To),
		Cause:  d.Reason,
		Effect: "The newest backup is not affected",
		Steps:  []string{fmt.Sprintf("check the storage of %s. `keepone volume backup list` shows the usable backups", d.To)},
	}
	if d.NewestIsLost {
		f.Effect = "That includes the newest backup"
		f.Steps = append(f.Steps, fmt.Sprintf("run `keepone volume backup %s`, which makes a full backup", service))
	}
	return f
}

// noteHealth records which backups at a destination can't be restored.
func (s *Server) noteHealth(ctx context.Context, service core.ServiceName, place core.BackupPlace, health backup.Health) {
	ctx, cancel := clock.WithTimeout(ctx, requests.EventTimeout)
	defer cancel()
	health.Reason = publicText(health.Reason)
	found := backupDamage{Health: health, To: publicText(place.To)}
	_, err := table.Commit(ctx, s.Cluster, func(state *core.State) (core.Command, error) { return found.command(state, service) })
	if err != nil {
		s.Log.Warn("damaged backups may be missing in status", "service", string(service), "err", err)
	}
}

func (d backupDamage) command(state *core.State, service core.ServiceName) (core.Command, error) {
	row, has := damageTable.Get(state, string(service))
	isSame := has && isSameDestination(row.Value.To, d.To)
	switch {
	case d.Unusable == 0 && isSame:
		return damageTable.Remove(state, string(service)), nil
	case d.Unusable == 0:
		return nil, nil
	}
	d.IsNew = !isSame || d.Unusable > row.Value.Unusable
	put, err := damageTable.Put(state, string(service), d)
	put.Service = service
	return put, err
}

// noteFailedRestore brings the damage that a restore or a drill may have found into the status. The place is open.
func (s *Server) noteFailedRestore(ctx context.Context, service core.ServiceName, place core.BackupPlace) {
	state := s.Cluster.State()
	if !usesDestination(&state, service, place.To) {
		return
	}
	listing, cancel := clock.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := s.Jobs.List(listing, ListJob{Ceph: s.Jobs.Ceph, Service: service, Place: place})
	if err != nil {
		s.Log.Warn("damaged backups may be missing in status", "service", string(service), "err", publicText(err.Error()))
		return
	}
	health := backup.Health{Unusable: list.Bad}
	for _, b := range list.Backups {
		health.NewestIsLost = b.Problem != ""
		if b.Problem != "" {
			health.Reason = b.Problem
		}
	}
	s.noteHealth(ctx, service, place, health)
}
