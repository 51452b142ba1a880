package volume

import (
	"fmt"
	"math"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
)

// OwnUse has the volumes that are mounted on a node, in its api.Own.
const OwnUse api.Field[map[core.ServiceName]Use] = "Volumes"

// The members of a status.Service.
const (
	// SpaceOf is read on the holder every 10 s. Missing if the volume is not mounted, or if the holder
	// does not report.
	SpaceOf api.Field[*Space] = "volume"
	// BackupOf is the newest one that was read back, by hand or by schedule. Missing if there is none,
	// and no schedule.
	BackupOf api.Field[*NewestBackup] = "backup"
)

// Status is this feature's part of a status.
var Status = status.Feature{
	ServiceFields: []status.Member{SpaceOf, BackupOf}, Describe: describe, Problems: problems, PrintService: printService,
	Metrics: []status.Metric{
		{Name: "backup_age_seconds", Help: "Age of the newest backup that was read back. Missing if there is none.", Labels: []string{"service"}, Collect: collectAge},
		{
			Name: "backup_failing", Help: "1 if the newest scheduled backup failed, also if none has ever worked. Missing without a schedule or a backup.",
			Labels: []string{"service"}, Collect: collectFailing,
		},
		spaceMetric("volume_size_bytes", "Size of the volume. Missing if it is not mounted.", func(v *Space) uint64 { return v.Size }),
		spaceMetric("volume_used_bytes", "Used space of the volume. Missing if it is not mounted.", func(v *Space) uint64 { return v.Used }),
	},
}

func describe(snapshot api.Snapshot, s *status.Status) {
	mounted := map[core.NodeName]map[core.ServiceName]Use{}
	for node, own := range snapshot.Facts.Own {
		if snapshot.Facts.View.Nodes[node].Report != nil || node == snapshot.Facts.Self { // otherwise its newest report may be old
			mounted[node] = OwnUse.Of(own.Extra)
		}
	}
	results := backupTable.All(&snapshot.State)
	for i := range s.Services {
		svc := &s.Services[i]
		name := core.ServiceName(svc.Name)
		if use, has := mounted[core.NodeName(svc.Holder)][name]; has {
			SpaceOf.Set(&svc.Extra, (*Space)(&use))
		}
		BackupOf.Set(&svc.Extra, newestBackup(snapshot, name, results[svc.Name].Value))
	}
}

func problems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, svc := range s.Services {
		list.Add(spaceProblems(svc)...)
		list.Add(shareProblems(snapshot, svc)...)
		list.AddAs(status.RankNotice, backupNotices(&snapshot.State, svc.Name)...)
	}
	list.Add(unsavedKeys(&snapshot.State)...)
	addBackupProblems(snapshot, s, list)
	addDamageProblems(snapshot, s, list)
}

func printService(p *terminal.Printer, svc status.Service) {
	if b := BackupOf.Of(svc.Extra); b != nil && b.Time != "" {
		p.Wrap("", "  ", fmt.Sprintf("Newest backup of %s: %s ago, to %s.", svc.Name, terminal.Duration(b.Age), b.To), 0)
	}
	if v := SpaceOf.Of(svc.Extra); v != nil {
		p.Wrap("", "  ", fmt.Sprintf("Volume of %s: %s, %.0f%% used.", svc.Name, terminal.Size(v.Size), math.Floor(100*v.Usage())), 0)
	}
}

func collectAge(_ api.Snapshot, s status.Status, gauge status.Gauge) {
	for _, svc := range s.Services {
		if b := BackupOf.Of(svc.Extra); b != nil && b.Time != "" {
			gauge(b.Age, svc.Name)
		}
	}
}

func collectFailing(_ api.Snapshot, s status.Status, gauge status.Gauge) {
	for _, svc := range s.Services {
		if b := BackupOf.Of(svc.Extra); b != nil {
			gauge(status.Number(b.Failure != ""), svc.Name)
		}
	}
}

func spaceMetric(name, help string, bytes func(*Space) uint64) status.Metric {
	return status.Metric{Name: name, Help: help, Labels: []string{"service", "holder"}, Collect: func(_ api.Snapshot, s status.Status, gauge status.Gauge) {
		for _, svc := range s.Services {
			if v := SpaceOf.Of(svc.Extra); v != nil {
				gauge(float64(bytes(v)), svc.Name, svc.Holder)
			}
		}
	}}
}

// Space is the size and the usage of the volume of a running service.
type Space struct {
	Size       uint64 `json:"sizeBytes"`       // of the image
	FileSystem uint64 `json:"fileSystemBytes"` // without its own data, such as the journal
	Used       uint64 `json:"usedBytes"`       // as "df" shows it
	Free       uint64 `json:"freeBytes"`       // for users other than root
	// ThinPool is the used share of the thin pool on a LUN, with the snapshots.
	ThinPool float64 `json:"thinPoolUsage,omitempty"`
}

// UsageWarning is the share of a volume from which on its usage is a problem.
const UsageWarning = 0.85

// Usage returns the used share, as df(1) does.
func (v Space) Usage() float64 {
	if v.Used+v.Free == 0 {
		return 0
	}
	return float64(v.Used) / float64(v.Used+v.Free)
}

// isLarger reports whether the volume is larger than its file system. A file system keeps a part for
// its inodes and its journal: up to a quarter of a small volume, and 3 % of a large one.
func (v Space) isLarger() bool {
	return v.FileSystem+min(v.Size/4, v.Size/32+1<<30) < v.Size
}

// spaceProblems warns before a volume is full.
func spaceProblems(s status.Service) []status.Finding {
	v := SpaceOf.Of(s.Extra)
	if v == nil {
		return nil
	}
	var list []status.Finding
	if v.isLarger() {
		list = append(list, status.Finding{
			Kind: kindGrow, Subject: status.AboutService(s.Name),
			Title: status.Its("file system is only %s, but its volume is %s", terminal.Size(v.FileSystem), terminal.Size(v.Size)),
			Steps: []string{fmt.Sprintf("`keepone volume grow %s --size %s` completes it", s.Name, phrase.SizeSetting(v.Size))},
		})
	}
	if v.ThinPool >= lun.PoolWarning {
		list = append(list, status.Finding{
			Kind: kindThinPool, Subject: status.AboutService(s.Name),
			Title:  status.Fact("the thin pool on its LUN is %.0f%% full, and gets no snapshots", math.Floor(100*v.ThinPool)),
			Effect: "When it is full, the service fails",
			Steps: []string{
				fmt.Sprintf("remove some of `keepone volume snapshot list %s`. Or grow the LUN, then `keepone volume grow %[1]s --size %s`", s.Name, phrase.SizeSetting(v.Size)),
			},
		})
	}
	if v.Usage() >= UsageWarning {
		f := status.Finding{
			Kind: kindSpace, Subject: status.AboutService(s.Name),
			Title:  status.Its("volume is %.0f%% full", math.Floor(100*v.Usage())),
			Cause:  terminal.Size(v.Free) + " are free",
			Effect: "When it is full, the service fails",
			Steps:  []string{fmt.Sprintf("free space in the container, or `keepone volume grow %s --size +%dG`", s.Name, max(10, v.Size>>32))},
		}
		if v.Free < blockfs.FullBelow {
			f.JoinsCard = status.CardID(status.KindStorage, s.Holder) // the holder reports that it could not start the service again
		}
		list = append(list, f)
	}
	return list
}

// NewestBackup is the newest backup of a service.
type NewestBackup struct {
	Time    string  `json:"time"` // empty: there is none yet
	Age     float64 `json:"ageSeconds"`
	To      string  `json:"to"`
	Late    bool    `json:"late"`    // two backups of the schedule are missing
	Failure string  `json:"failure"` // why a later attempt by schedule failed, or empty
}

func newestBackup(snapshot api.Snapshot, service core.ServiceName, last backupResult) *NewestBackup {
	var schedule core.BackupSpec
	if spec := snapshot.State.Spec.Service(service); spec != nil {
		schedule = spec.Backup
	}
	if last == (backupResult{}) && schedule.Every == 0 {
		return nil
	}
	out := &NewestBackup{To: last.To, Failure: last.Failure, Late: schedule.Late(last.Time, snapshot.Facts.At) && (last.Failure != "" || !last.Time.IsZero())}
	if last.To == "" {
		out.To = schedule.Place.String()
	}
	if !last.Time.IsZero() {
		out.Time, out.Age = last.Time.UTC().Format(time.RFC3339), max(0, snapshot.Facts.At.Sub(last.Time).Seconds())
	}
	return out
}
