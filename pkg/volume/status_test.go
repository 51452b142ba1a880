package volume

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// TestVolumeIsLarger: a file system's own data is no reason to warn.
func TestVolumeIsLarger(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what             string
		size, fileSystem uint64 // MiB
		want             bool
	}{
		{"small XFS with its log", 320, 256, false},
		{"small ext4", 256, 230, false},
		{"ext4 of 60 GiB", 60 << 10, 60300, false},
		{"ext4 of 10 TiB", 10 << 20, 10320000, false},
		{"half", 640, 256, true},
		{"from 40 to 60 GiB", 60 << 10, 40200, true},
	} {
		if got := (Space{Size: c.size << 20, FileSystem: c.fileSystem << 20}).isLarger(); got != c.want {
			t.Errorf("%s: %t", c.what, got)
		}
	}
}

func TestFullVolumeHasOneCard(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		free  uint64
		cause string // why the holder could not start the service again
		want  int
	}{
		"full":                          {free: 4096, cause: "the volume of front is full", want: 1},
		"nearly full, with a wrong key": {free: 1 << 30, cause: "Ceph denies client.keepone", want: 2},
	} {
		snapshot := statustest.Healthy()
		var own api.Own
		OwnUse.Set(&own.Extra, map[core.ServiceName]Use{"front": {Size: 40 << 30, FileSystem: 39 << 30, Used: 38 << 30, Free: c.free}})
		snapshot.Facts.Own = map[core.NodeName]api.Own{"a": own}
		holder := snapshot.Facts.View.Nodes["a"]
		holder.Report.Ready = map[core.ServiceName]core.Ready{"front": {Reason: c.cause}}

		cards := status.NewStatus(snapshot, []status.Feature{Status}).Cards
		if len(cards) != c.want {
			t.Errorf("%s: got %d cards, want %d: %+v", name, len(cards), c.want, cards)
		}
	}
}

// withBackup is the healthy cluster with a nightly backup, the last one some days ago.
func withBackup(days int) api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.State.Spec.Services = slices.Clone(snapshot.State.Spec.Services)
	snapshot.State.Spec.Services[0].Backup = core.BackupSpec{Every: 24 * time.Hour, Place: core.BackupPlace{To: "/mnt/nas/keepone"}}
	last := backupResult{Time: snapshot.Facts.At.AddDate(0, 0, -days), To: "/mnt/nas/keepone"}
	if days > 1 {
		last.Failure = "b: /mnt/nas/keepone is full. The earlier backups are unchanged. Free space there, or keep fewer backups"
	}
	row, _ := json.Marshal(last)
	snapshot.State.Tables = map[core.TableName]map[string]core.Row{backupTable.Name: {"front": {Value: string(row)}}}
	return snapshot
}

// grown is a service with a volume that is larger than its file system, and nearly full.
func grown() api.Snapshot {
	snapshot := statustest.Healthy()
	var own api.Own
	OwnUse.Set(&own.Extra, map[core.ServiceName]Use{
		"front": {Size: 60 << 30, FileSystem: 39 << 30, Used: 35 << 30, Free: 3 << 29},
	})
	snapshot.Facts.Own = map[core.NodeName]api.Own{"a": own}
	return snapshot
}

func TestGolden(t *testing.T) {
	status := func(snapshot api.Snapshot) status.Status {
		return status.NewStatus(snapshot, []status.Feature{Status})
	}
	for name, text := range map[string]string{
		"status-volume.txt":      statustest.Text(t, report.StatusText, status(grown())),
		"status-volume.json":     statustest.JSON(t, status(grown()).Services),
		"status-backup.txt":      statustest.Text(t, report.StatusText, status(withBackup(1))),
		"status-backup-late.txt": statustest.Text(t, report.StatusText, status(withBackup(4))),
		"status-backup.json":     statustest.JSON(t, status(withBackup(4)).Services),
	} {
		t.Run(name, func(t *testing.T) { statustest.Golden(t, name, text) })
	}
}
