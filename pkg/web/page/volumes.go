package page

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// maxCopies is the number of backups, and of snapshots, that the page lists for a service.
const maxCopies = 5

// copies is the section about the backups and snapshots of one service.
type copies struct {
	Service   string
	IsOnly    bool // the cluster has no other service
	Fields    []field
	Backups   copyList
	Snapshots copyList
	Offers    []offer
}

// copyList lists the newest backups or snapshots.
type copyList struct {
	Title string // empty if there is no such list
	Items []copyItem
	Note  string // such as why the list is empty
}

type copyItem struct {
	Name    string
	Age     string
	Text    string
	Problem string
}

// Copies returns the backups and snapshots of each service.
func (v View) Copies() []copies {
	var list []copies
	for _, s := range v.Status.Services {
		c := copies{Service: s.Name, IsOnly: len(v.Status.Services) == 1, Fields: []field{newestBackupField(s), v.restoreDrillField(s.Name)}}
		c.Offers = slices.DeleteFunc(v.ServiceOffers(s), func(o offer) bool { return o.Kind != DrillRestore })
		if at := slices.IndexFunc(v.Volumes, func(one Volume) bool { return one.Service == s.Name }); at >= 0 {
			c.Backups, c.Snapshots = v.backupList(v.Volumes[at]), v.snapshotList(v.Volumes[at])
		}
		list = append(list, c)
	}
	return list
}

func newestBackupField(s status.Service) field {
	b := volume.BackupOf.Of(s.Extra)
	if b == nil {
		return field{Name: "Newest backup", Text: "none, and no schedule"}
	}
	return field{"Newest backup", backupText(b), b.Late || b.Failure != ""}
}

// backupText describes the newest backup of a service.
func backupText(b *volume.NewestBackup) string {
	text := "no backup yet"
	if b.Time != "" {
		text = terminal.Duration(b.Age) + " old"
	}
	if b.To != "" {
		text += ", in " + b.To
	}
	if b.Failure != "" {
		text += ". The last attempt failed: " + b.Failure
	}
	return text
}

func (v View) restoreDrillField(service string) field {
	const name = "Restore drill"
	for _, e := range slices.Backward(v.History.Events) {
		if e.Stored.Kind != core.EventVolume || e.Service != service {
			continue
		}
		switch history.Decode(e.Stored).What {
		case history.RestoreDrillPassed:
			return field{name, "passed " + v.ago(e.At) + " ago", false}
		case history.RestoreDrillFailed:
			return field{name, "failed " + v.ago(e.At) + " ago", true}
		}
	}
	return field{name, "none in the history", false}
}

func (v View) backupList(one Volume) copyList {
	if !one.HasDestination {
		return copyList{}
	}
	list := copyList{Title: "Backups", Note: v.listNote(one, len(one.Backups), one.BackupsProblem)}
	for _, b := range slices.Backward(one.Backups[max(0, len(one.Backups)-maxCopies):]) {
		kind := "changes"
		if b.Full {
			kind = "full"
		}
		list.Items = append(list.Items, copyItem{v.Clock(b.Time), v.ago(b.Time) + " old", kind + ", " + terminal.Size(b.Bytes), b.Problem})
	}
	return list
}

func (v View) snapshotList(one Volume) copyList {
	if !one.HasSnapshots {
		return copyList{}
	}
	list := copyList{Title: "Snapshots", Note: v.listNote(one, len(one.Snapshots), one.SnapshotsProblem)}
	for _, s := range slices.Backward(one.Snapshots[max(0, len(one.Snapshots)-maxCopies):]) {
		list.Items = append(list.Items, copyItem{Name: s.Name, Age: v.ago(s.At) + " old"})
	}
	return list
}

// listNote returns what a list of copies lacks.
func (v View) listNote(one Volume, count int, problem string) string {
	const outdated = 10 * time.Minute // twice the usual interval
	note := ""
	switch {
	case problem != "":
		note = terminal.WithFullStop("They can't be listed: " + problem)
	case count == 0:
		note = "None."
	case count > maxCopies:
		note = fmt.Sprintf("And %d older ones.", count-maxCopies)
	}
	if v.Now.Sub(one.At) > outdated {
		note += " This list is from " + v.clock(one.At) + "."
	}
	return note
}
