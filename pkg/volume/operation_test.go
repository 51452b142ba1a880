package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// withVolume is a led cluster whose holders need 8 s to stop the service and 2 s to start it. Its image
// has an order to roll back, with the rules of pkg/storage/rbd.
type withVolume struct {
	faults []string // of the software in the container
	*requeststest.Led
	mu        sync.Mutex
	to, saved string // the order in the image
	begun     bool
	content   string // state of the volume
	snapshots []ceph.Snapshot
	takes     time.Duration // a rollback
}

func (v *withVolume) volumes(_ context.Context, j Job, each func(JobProgress)) error {
	if j.Snapshot == nil {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	switch o := j.Snapshot; {
	case o.RollBack != "" && v.begun:
		return &fault.Failure{Code: fault.CodeBusy, Message: "image is being rolled back to " + v.to}
	case o.RollBack != "":
		v.to, v.saved = o.RollBack, o.Saved // replaces an order that no holder has begun
	case o.Take != "" && slices.ContainsFunc(v.snapshots, func(s ceph.Snapshot) bool { return s.Name == o.Take }):
		return &fault.Failure{Code: fault.CodeSnapshot, Message: "image has a snapshot " + o.Take + " already"}
	case o.Take != "":
		v.snapshots = append(v.snapshots, ceph.Snapshot{Name: o.Take, Own: true})
	}
	each(JobProgress{Snapshots: &Snapshots{All: slices.Clone(v.snapshots)}})
	return nil
}

// run is the leader and the holders.
func (v *withVolume) run(ctx context.Context) {
	var since time.Time
	was := ""
	for ctx.Err() == nil {
		v.Led.Lock()
		view := v.View()
		for _, node := range view.Nodes {
			if node.Report != nil {
				node.Report.Ready = map[core.ServiceName]core.Ready{"one": {OK: true}}
			}
		}
		commands := core.Decide(v.Has, view, v.Has.Now)
		v.Led.Unlock()
		for _, c := range commands {
			_, _ = v.Propose(ctx, c)
		}
		g := v.State().Services["one"].Grant
		is := ""
		if g != nil {
			is = fmt.Sprint(g.Phase, g.Epoch, g.Run)
		}
		if is != was {
			was, since = is, time.Now()
		}
		age := time.Since(since)
		switch {
		case g == nil:
		case g.Phase == core.PhaseReleasing && age > 8*time.Second:
			_, _ = v.Propose(ctx, core.Vacated{Service: "one", Epoch: g.Epoch, BootID: g.BootID})
		case g.Phase == core.PhaseStarting && age > 2*time.Second:
			if v.rollBack(); v.isBroken() {
				_, _ = v.Propose(ctx, core.RunFailed{Service: "one", Epoch: g.Epoch, BootID: g.BootID, Run: g.Run, Reason: "no answer"})
				break
			}
			_, _ = v.Propose(ctx, core.Started{Service: "one", Epoch: g.Epoch, BootID: g.BootID, Run: g.Run})
		}
		time.Sleep(100 * time.Millisecond)
		v.Led.Lock()
		v.Has.Now = v.Has.Now.Add(100 * time.Millisecond)
		v.Led.Unlock()
	}
}

// Faults implements plugin.Inspector, like the next two.
func (v *withVolume) Faults(context.Context, container.Exec) ([]string, error) { return v.faults, nil }

func (v *withVolume) FaultsOf(context.Context, requests.Caller, core.ServiceName) ([]string, bool) {
	return v.faults, true
}

func (*withVolume) Broken(before, after []string) string { return driver.Broken(before, after) }

// isBroken reports whether the service can't start from the volume.
func (v *withVolume) isBroken() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.content == "broken"
}

// rollBack does what pkg/node/activate does before it maps the image.
func (v *withVolume) rollBack() {
	state := v.State()
	v.mu.Lock()
	if v.to == "" || !v.begun && !state.RollsBack("one") {
		v.to = ""
		v.mu.Unlock()
		return
	}
	v.begun = true
	v.snapshots = append(v.snapshots, ceph.Snapshot{Name: v.saved, Own: true})
	v.content = "half " + v.content + ", half " + v.to
	v.mu.Unlock()
	time.Sleep(v.takes)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.content, v.to, v.begun = v.to, "", false
}

// put gives the service another grant, as after a move.
func (v *withVolume) put(node core.NodeName, phase core.Phase) {
	v.Led.Lock()
	defer v.Led.Unlock()
	svc := v.Has.Services["one"]
	svc.Epoch++
	svc.Grant = &core.Grant{Node: node, BootID: core.BootID(node + "1"), Epoch: svc.Epoch, Phase: phase, Run: 1, Since: v.Has.Now}
	v.Has.Services = map[core.ServiceName]core.Service{"one": svc}
}

func newWithVolume(t *testing.T) (*Server, *withVolume) {
	v := &withVolume{Led: requeststest.NewLed(t, core.Level), content: "present", takes: 10 * time.Second}
	v.snapshots = []ceph.Snapshot{{Name: "monday", Own: true}, {Name: "tuesday", Own: true}}
	ctx, end := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { v.run(ctx) })
	s := handled(&Server{Server: &requests.Server{
		Node: "b", Cluster: v, Log: slog.New(slog.DiscardHandler), Token: func() string { return strconv.Itoa(int(v.Tokens.Add(1))) },
		Go: func(f func(context.Context)) { running.Go(func() { f(ctx) }) },
	}})
	s.Jobs.Run, s.Inspector = v.volumes, v
	s.Jobs.WriteBack = func(context.Context, core.ServiceName) error { return nil }
	s.Call = requeststest.CallItself(s.ServeHolder)
	t.Cleanup(func() { end(); running.Wait() })
	return s, v
}

var operator = requests.Caller{Name: "root", Access: rpc.AccessChange}

// TestSecondRollback: while the service stops for a rollback to monday, a second operator asks for
// tuesday and is refused. The volume gets the state of monday.
func TestSecondRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		var first error
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, first = s.RollBack(t.Context(), operator, "one", "monday", requeststest.Ignore)
		}()
		time.Sleep(3 * time.Second)
		_, second := s.RollBack(t.Context(), operator, "one", "tuesday", requeststest.Ignore)
		<-ended
		if !rpc.IsRefused(second) || !strings.Contains(second.Error(), "one is being rolled back, requested by root on b") {
			t.Errorf("the second request: %v", second)
		}
		if v.content != "monday" || first != nil {
			t.Errorf("the volume has the state of %s: %v", v.content, first)
		}
	})
}

// TestSnapshotDuringRollback: neither a backup nor an operator nor the schedule gets a snapshot of a volume
// that is partly rolled back. Afterwards all of them do.
func TestSnapshotDuringRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		v.takes = 30 * time.Second
		take := map[string]func() error{
			"backup": func() error {
				return ownSnapshots{s, scheduler}.Take(t.Context(), "one", "keepone.backup-5", requeststest.Silently)
			},
			"operator": func() error {
				_, err := s.TakeSnapshot(t.Context(), operator, "one", "mine", requeststest.Silently)
				return err
			},
			"schedule": func() error { return s.TakeScheduled(t.Context(), "one", "hourly-20260101-0000") },
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = s.RollBack(t.Context(), operator, "one", "monday", requeststest.Ignore)
		}()
		time.Sleep(20 * time.Second) // 8 s to stop, 2 s to map, and 10 s of the rollback
		for name, f := range take {
			if err := f(); err == nil {
				t.Errorf("%s: taken", name)
			}
		}
		<-ended
		for name, f := range take {
			if err := f(); err != nil {
				t.Errorf("%s, after the rollback: %v", name, err)
			}
		}
	})
}

// upgrade runs an upgrade with --auto-rollback.
func upgrade(t *testing.T, s *Server, command RunCommand) (Upgraded, error) {
	s.RunCommand = command
	return s.upgrade(t.Context(), operator, UpgradeRequest{Service: "one", Command: []string{"sh", "upgrade.sh"}, AutoRollback: true}, requeststest.Ignore)
}

// TestUpgradeThatNeverRan: the service moves between the snapshot and the command, which is refused.
// Nothing was changed, so that there is nothing to undo.
func TestUpgradeThatNeverRan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		s.Jobs.Run = func(ctx context.Context, j Job, each func(JobProgress)) error {
			err := v.volumes(ctx, j, each)
			if j.Snapshot.Take != "" {
				v.put("c", core.PhaseRunning)
			}
			return err
		}
		result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			return 0, errors.New("it ran")
		})
		if v.content != "present" || err == nil || !strings.Contains(err.Error(), "the command was not run: one has just moved") {
			t.Errorf("the volume has the state of %s: %+v, %v", v.content, result, err)
		}
	})
}

// TestUpgradeAndStop: an operator stops the service during an upgrade, to work on its volume. The upgrade
// fails because of that, and does not start the service.
func TestUpgradeAndStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			time.Sleep(5 * time.Second)
			_, _ = s.Do(t.Context(), operator, api.Request{Kind: core.RequestStop, Service: "one"}, requeststest.Ignore)
		}()
		result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			for v.State().Services["one"].Grant != nil {
				time.Sleep(100 * time.Millisecond)
			}
			return 137, nil // the container has ended
		})
		<-ended
		if g := v.State().Services["one"].Grant; g != nil || !strings.Contains(result.NotRolledBack, "an operator has stopped one") {
			t.Errorf("grant %+v: %+v, %v", g, result, err)
		}
	})
}

// TestUpgradeAndFailover: the command has succeeded, and the holder is lost right after that. The service
// starts on c with the upgrade, which is not undone.
func TestUpgradeAndFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			v.put("c", core.PhaseStarting)
			return 0, nil
		})
		if v.content != "present" || result.Failure != "" || err != nil {
			t.Errorf("the volume has the state of %s: %+v, %v", v.content, result, err)
		}
	})
}

// TestUpgradeTwice: an upgrade can be repeated within a second, and one that fails is undone.
func TestUpgradeTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		for _, exit := range []int{0, 1} {
			result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
				v.mu.Lock()
				defer v.mu.Unlock()
				v.content = fmt.Sprintf("after a command with exit code %d", exit)
				return exit, nil
			})
			if err != nil || result.Exit != exit || exit > 0 && v.content != result.Snapshot {
				t.Errorf("exit code %d: the volume has the state of %s: %+v, %v", exit, v.content, result, err)
			}
		}
	})
}

// TestMoveDuringUpgrade: neither another operator nor a drain moves or restarts the service while a command runs in
// its container. The drain moves it afterwards.
func TestMoveDuringUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		ran := core.NodeName("")
		_, _ = upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			for _, kind := range []core.RequestKind{core.RequestSwitchover, core.RequestRestart} {
				if _, err := s.Do(t.Context(), operator, api.Request{Kind: kind, Service: "one"}, requeststest.Ignore); !rpc.IsRefused(err) {
					t.Errorf("%s: %v", kind, err)
				}
			}
			if _, err := s.Do(t.Context(), operator, api.Request{Kind: core.RequestDrain, Node: "b", NoWait: true}, requeststest.Ignore); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Minute)
			ran = v.State().Services["one"].Grant.Node
			return 0, nil
		})
		time.Sleep(time.Minute)
		if now := v.State().Services["one"].Grant; ran != "b" || now == nil || now.Node == "b" {
			t.Errorf("it was on %s during the command, and is now: %+v", ran, now)
		}
	})
}

// TestUpgradeThatIsNotWrittenBack: the holder loses Ceph before the command's last changes are there. The
// next holder has half of the upgrade, which must not count as a success.
func TestUpgradeThatIsNotWrittenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		s.Jobs.WriteBack = func(context.Context, core.ServiceName) error { return errors.New("input/output error") }
		result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			v.put("c", core.PhaseStarting)
			return 0, nil
		})
		if v.content != result.Snapshot || !strings.Contains(result.Failure, "may not be in its storage") || err != nil {
			t.Errorf("the volume has the state of %s: %+v, %v", v.content, result, err)
		}
	})
}

func TestExpiredOperationIsRecordedAgainWhileItsWorkContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		backup, err := s.Begin(t.Context(), "root", core.OperationBackup, "one", "")
		if err != nil {
			t.Fatal(err)
		}
		defer backup.End()
		v.Apply(core.EndOperation{Token: backup.Token})
		time.Sleep(time.Minute)
		if !s.IsExcluded("one", core.OperationRestore) {
			t.Error("a restore may begin during the backup")
		}
	})
}

// TestClaimAndUndoDuringBackup: a backup may take hours. What brings a front-end back does not wait for it.
func TestClaimAndUndoDuringBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newWithVolume(t)
		if _, err := s.Do(t.Context(), operator, api.Request{Kind: core.RequestStop, Service: "one"}, requeststest.Ignore); err != nil {
			t.Fatal(err)
		}
		backup, err := s.Begin(t.Context(), "root", core.OperationBackup, "one", "")
		if err != nil {
			t.Fatal(err)
		}
		defer backup.End()
		for name, c := range map[string]struct {
			request CreateRequest
			refused bool
		}{
			"claim":    {CreateRequest{Claim: true}, false},
			"undo":     {CreateRequest{Adoption: "1a", Undone: true}, false},
			"adoption": {CreateRequest{Adoption: "1a"}, true},
			"create":   {CreateRequest{From: "/root.tar", Size: 1 << 30}, true},
		} {
			c.request.Service = "one"
			if _, err := s.changeVolume(t.Context(), operator, c.request, requeststest.Ignore); rpc.IsRefused(err) != c.refused || err != nil && !c.refused {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// TestUpgradeBreaksADriver: oned answers although a driver can't start. That is a failure of the
// upgrade, unless the driver failed before it.
func TestUpgradeBreaksADriver(t *testing.T) {
	for before, undone := range map[string]bool{"one_hm ends\n": true, "one_hm ends\none_tm ends\n": false} {
		synctest.Test(t, func(t *testing.T) {
			s, v := newWithVolume(t)
			v.faults = strings.Split(strings.TrimSpace(before), "\n")
			result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
				v.faults = []string{"one_hm ends", "one_tm ends"}
				return 0, nil
			})
			if v.content == result.Snapshot != undone || strings.HasSuffix(result.Failure, "can't start: one_tm ends") != undone || err != nil {
				t.Errorf("%q: the volume has the state of %s: %+v, %v", before, v.content, result, err)
			}
		})
	}
}

// TestUpgradeThatDoesNotStart: the rollback does not wait for a failover while starts fail, because the
// front-end is down meanwhile.
func TestUpgradeThatDoesNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		v.Led.Lock()
		v.Has.Spec.Services[0].Restart = core.RestartSpec{Failures: 3, Window: 10 * time.Minute, Backoff: time.Second, MaxBackoff: 10 * time.Second}
		v.Led.Unlock()
		began := time.Now()
		result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			v.mu.Lock()
			defer v.mu.Unlock()
			v.content = "broken"
			return 0, nil
		})
		const restartLimit = 150 * time.Second // of the request
		if took := time.Since(began); v.content != result.Snapshot || took > restartLimit+time.Minute || err != nil {
			t.Errorf("after %s the volume has the state of %s: %+v, %v", took, v.content, result, err)
		}
	})
}
