package volume

import (
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// SnapshotList is `keepone volume snapshot list -o json`.
type SnapshotList struct {
	Schema    int        `json:"schema"`
	Service   string     `json:"service"`
	Snapshots []Snapshot `json:"snapshots"` // the oldest first
}

// Snapshot is a snapshot of a service's volume.
type Snapshot struct {
	Name    string `json:"name"`
	At      string `json:"at"`        // when it was taken
	Size    uint64 `json:"sizeBytes"` // of the image then
	Keepone bool   `json:"keepone"`   // keepone took it, and can remove it

	taken time.Time
}

// NewSnapshotList returns the snapshots of a service's volume.
func NewSnapshotList(service string, all []ceph.Snapshot) SnapshotList {
	s := SnapshotList{Schema: status.Schema, Service: service, Snapshots: []Snapshot{}}
	for _, one := range all {
		s.Snapshots = append(s.Snapshots, Snapshot{
			Name: one.Name, At: one.Created.UTC().Format(time.RFC3339), Size: one.Size, Keepone: one.Own, taken: one.Created,
		})
	}
	return s
}

// SnapshotsText writes SnapshotList as text.
func SnapshotsText(w io.Writer, s SnapshotList, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	if len(s.Snapshots) == 0 {
		p.Line("The volume of %s has no snapshots.", s.Service)
	} else {
		rows := terminal.Table{{"SNAPSHOT", "TAKEN", "SIZE", "BY"}}
		for _, one := range s.Snapshots {
			by := "keepone"
			if !one.Keepone {
				by = "another program"
			}
			rows = append(rows, []string{
				one.Name, one.taken.Local().Format("2006-01-02 15:04:05"), fmt.Sprintf("%d MiB", one.Size>>20), by,
			})
		}
		p.Table(rows)
	}
	return p.Print(w)
}

// BackupList is the output of `keepone volume backup list -o json`, the oldest first.
type BackupList struct {
	Schema  int      `json:"schema"`
	Bad     int      `json:"bad"`     // number of backups that can't be used
	Backups []Backup `json:"backups"` // the oldest first
}

// Backup is one backup of a volume.
type Backup struct {
	Service string `json:"service"`
	Number  int    `json:"number"` // rises with each backup of the service
	Time    string `json:"time"`
	Full    bool   `json:"full"`  // false: it has only the changes since the backup before it
	Bytes   uint64 `json:"bytes"` // of the backup
	Volume  uint64 `json:"volumeBytes"`
	File    string `json:"file"`    // in the folder of the service
	Problem string `json:"problem"` // why it can't be used, or empty
}

// NewBackupList returns the backups of each service in a directory.
func NewBackupList(lists []backup.List) BackupList {
	out := BackupList{Schema: status.Schema, Backups: []Backup{}}
	for _, list := range lists {
		for i, b := range list {
			one := Backup{Service: string(b.Service), Number: b.Number, Full: b.Full(), Bytes: b.Size, Volume: b.ImageSize, File: b.File}
			if !b.Time.IsZero() {
				one.Time = b.Time.UTC().Format(time.RFC3339)
			}
			if _, err := list.Chain(i); err != nil {
				one.Problem = err.Error()
				out.Bad++
			}
			out.Backups = append(out.Backups, one)
		}
	}
	return out
}

// BackupsText writes BackupList as text.
func BackupsText(w io.Writer, found BackupList, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	t := terminal.Table{{"SERVICE", "TIME", "KIND", "SIZE", "VOLUME", "USABLE"}}
	for _, b := range found.Backups {
		kind, usable := "changes", terminal.Green.Paint("yes")
		if b.Full {
			kind = "full"
		}
		if b.Problem != "" {
			usable = terminal.Red.Paint("NO")
		}
		t = append(t, []string{terminal.Bold.Paint(b.Service), terminal.LocalTime(b.Time), kind, terminal.Size(b.Bytes), terminal.Size(b.Volume), usable})
	}
	if len(found.Backups) == 0 {
		p.Line("\nThere are no backups.")
	} else {
		p.Table(t)
		p.Line("")
	}
	for i, b := range found.Backups {
		if b.Problem != "" && (i == 0 || found.Backups[i-1].Problem != b.Problem) {
			p.Problem(b.Service+": "+b.Problem, "")
		}
	}
	return p.Print(w)
}
