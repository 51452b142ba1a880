package volume

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// imageSnapshots are the snapshots of an image.
type imageSnapshots struct {
	names []string
	fail  error
}

func (i *imageSnapshots) Take(_ context.Context, _ core.ServiceName, name string, _ func(string)) error {
	if i.fail != nil {
		return i.fail
	}
	i.names = append(i.names, name)
	return nil
}

func (i *imageSnapshots) Remove(_ context.Context, _ core.ServiceName, name string) error {
	i.names = slices.DeleteFunc(i.names, func(n string) bool { return n == name })
	return nil
}

// TestBackupLeavesOneSnapshot: after each end of a backup, the image has the snapshot of the newest
// complete backup and no other one.
func TestBackupLeavesOneSnapshot(t *testing.T) {
	for _, c := range []struct {
		name    string
		fail    error // to take the snapshot
		helper  func(job BackupJob, each func(BackupNews) error) error
		left    string
		code    rpc.Code
		refused bool
		text    string
	}{
		{name: "done", left: "new", helper: func(_ BackupJob, each func(BackupNews) error) error {
			_ = each(BackupNews{Take: "new", Remove: []string{"interrupted"}})
			return each(BackupNews{Done: &BackupDone{File: "f"}, Remove: []string{"old"}})
		}},
		{name: "target missing", left: "old", refused: true, text: "mounted", helper: func(BackupJob, func(BackupNews) error) error {
			return &fault.Failure{Code: fault.CodeBackupTarget, Message: "not mounted"}
		}},
		{name: "target full", left: "old", text: "full", helper: func(_ BackupJob, each func(BackupNews) error) error {
			_ = each(BackupNews{Take: "new", Remove: []string{"interrupted"}})
			_ = each(BackupNews{Remove: []string{"new"}})
			return &fault.Failure{Code: fault.CodeBackupTarget, Message: "full"}
		}},
		{name: "helper killed", left: "old", text: "did not respond", helper: func(job BackupJob, each func(BackupNews) error) error {
			if job.TidyOnly {
				return each(BackupNews{Remove: []string{"new"}})
			}
			_ = each(BackupNews{Take: "new", Remove: []string{"interrupted"}})
			return helper.ErrControl
		}},
		{name: "no snapshot", left: "old", fail: errors.New("the image is busy"), text: "busy", helper: func(_ BackupJob, each func(BackupNews) error) error {
			return each(BackupNews{Take: "new", Remove: []string{"interrupted"}})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			image := &imageSnapshots{names: []string{"old"}, fail: c.fail}
			var events []string
			s := handled(&Server{Server: &requests.Server{
				Cluster: backedUp{&events}, Token: rand.Text,
			}, Jobs: Jobs{BackUp: func(_ context.Context, job BackupJob, each func(BackupNews) error) error {
				return c.helper(job, each)
			}}})
			b, err := s.newBackup(requests.Caller{Name: "root"}, BackupRequest{Service: "one", Place: core.BackupPlace{To: "/mnt"}, Keep: 1})
			if err != nil {
				t.Fatal(err)
			}
			b.snapshots = image
			_, err = b.run(t.Context(), func(string) {})
			if got := fmt.Sprint(err); (err != nil) != (c.text != "") || !strings.Contains(got, c.text) || (rpc.CodeOf(err) == rpc.CodeRefused) != c.refused {
				t.Errorf("error %v", err)
			}
			if got := strings.Join(image.names, " "); got != c.left {
				t.Errorf("left %s, want %s", got, c.left)
			}
			if (len(events) == 0) != c.refused {
				t.Errorf("events %q", events)
			}
		})
	}
}

// backedUp is a cluster with a service. It keeps the events.
type backedUp struct{ events *[]string }

func (backedUp) State() core.State {
	return core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}}
}
func (backedUp) Watch() (core.State, <-chan struct{}) { return core.State{}, nil }
func (backedUp) Leader() core.NodeName                { return "n1" }
func (backedUp) Now() core.Time                       { return 0 }

func (b backedUp) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	if event, ok := c.(core.AddEvent); ok {
		*b.events = append(*b.events, event.Reason)
	}
	return core.Done, nil
}

// TestBackupRequest: bad input is refused before anything is done.
func TestBackupRequest(t *testing.T) {
	for text, request := range map[string]BackupRequest{
		"no service":     {Service: "two", Place: core.BackupPlace{To: "/mnt"}, Keep: 1},
		"full path":      {Service: "one", Place: core.BackupPlace{To: "mnt"}, Keep: 1},
		"has to be kept": {Service: "one", Place: core.BackupPlace{To: "/mnt"}},
	} {
		_, err := handled(&Server{Server: &requests.Server{Cluster: backedUp{}}}).newBackup(requests.Caller{}, request)
		if rpc.CodeOf(err) != rpc.CodeRefused || !strings.Contains(err.Error(), text) {
			t.Errorf("%+v: %v", request, err)
		}
	}
}

// scheduledBackups is a cluster whose service has a schedule of backups.
type scheduledBackups struct{ backedUp }

func (scheduledBackups) State() core.State {
	schedule := core.BackupSpec{Place: core.BackupPlace{To: "/mnt"}, FullAfter: 6, Keep: 3}
	return core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one", Backup: schedule}}}}
}

func TestOptionsOverrideTheSchedule(t *testing.T) {
	for _, c := range []struct {
		request         BackupRequest
		fullAfter, keep int
	}{
		{BackupRequest{FullAfter: 30, Keep: 2}, 6, 3},
		{BackupRequest{FullAfter: 30, Keep: 10, HasKeep: true}, 6, 10},
		{BackupRequest{Keep: 2, HasFullAfter: true}, 0, 3},
		{BackupRequest{Place: core.BackupPlace{To: "/mnt/"}, FullAfter: 30, Keep: 2}, 6, 3},
		{BackupRequest{Place: core.BackupPlace{To: "/usb"}, FullAfter: 30, Keep: 2}, 30, 2},
	} {
		c.request.Service = "one"
		b, err := handled(&Server{Server: &requests.Server{Cluster: scheduledBackups{}}}).newBackup(requests.Caller{}, c.request)
		if err != nil {
			t.Fatal(err)
		}
		if b.job.FullAfter != c.fullAfter || b.job.Keep != c.keep {
			t.Errorf("%+v: got FullAfter %d and Keep %d, want %d and %d", c.request, b.job.FullAfter, b.job.Keep, c.fullAfter, c.keep)
		}
	}
}
