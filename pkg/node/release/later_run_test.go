package release

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestLateStopSparesLaterRun: a stop may be paused before any step, and the service may run here
// again when it continues, with the same cgroups, mount point, device and link. The stop does
// nothing to the later run, and does not report the service as stopped (I7).
func TestLateStopSparesLaterRun(t *testing.T) {
	for name, breakIt := range map[string]func(*fakeHost){
		"no error":    func(*fakeHost) {},
		"not running": func(w *fakeHost) { w.running, w.linkGone = false, true }, // the later run has only saved its record
		"with force":  func(w *fakeHost) { w.fuse, w.hangUnmount = true, true },
	} {
		for steps := 0; ; steps++ {
			dir, w := t.TempDir(), newFakeHost()
			breakIt(w)
			saveCleanMapperExit(t, dir)
			startLaterRun := func() {
				next := exampleRecord()
				next.Run++
				if err := next.Save(dir); err != nil {
					t.Error(err)
				}
			}
			w.after = func() {
				if len(w.log) == steps {
					startLaterRun()
				}
			}
			if steps == 0 {
				startLaterRun()
			}
			var res Result
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				res = w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults())
				if took := time.Since(started); steps == 0 && took > time.Second {
					t.Errorf("%s: took %v, and there was nothing to stop", name, took)
				}
			})
			if len(w.log) < steps { // the stop has fewer steps
				break
			}
			if len(w.log) > steps {
				t.Errorf("%s: the later run was saved after %v. Then the stop did %v", name, w.log[:steps], w.log[steps:])
			}
			if steps == 0 && (res.Contained || res.Vacated || !strings.Contains(strings.Join(res.Reasons, "\n"), "left alone")) {
				t.Errorf("%s: got %+v", name, res)
			}
		}
	}
}

// TestLeaseEndContainsAllRunsOfGrant: at the end of a lease all runs of its grant are contained,
// also one that was started since the guard read the records. A later grant is not affected (I5).
func TestLeaseEndContainsAllRunsOfGrant(t *testing.T) {
	for _, tt := range []struct {
		epoch, run int
		running    bool
	}{{0, 1, false}, {1, 0, true}} {
		dir, next, w := t.TempDir(), exampleRecord(), newFakeHost()
		next.Epoch, next.Run = next.Epoch+core.Epoch(tt.epoch), next.Run+tt.run
		if err := next.Save(dir); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			if c := w.host().containGrant(t.Context(), dir, exampleRecord(), LeaseEnded); w.running != tt.running || c.Done == tt.running {
				t.Errorf("epoch +%d, run +%d: running %t, %+v", tt.epoch, tt.run, w.running, c)
			}
		})
	}
}

// TestLateStopSparesLaterMapper: a late stop does not end the mapper of a later run.
func TestLateStopSparesLaterMapper(t *testing.T) {
	child := exec.Command("sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { defer close(ended); _ = child.Wait() }()
	defer func() { _ = child.Process.Kill(); <-ended }()
	mapper, err := ProcessOf(child.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	dir, next := t.TempDir(), exampleRecord()
	next.Epoch++
	if err := next.Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := saveJSON(filepath.Join(Dir(dir, "one"), "mapper.json"), Mapper{Process: mapper}); err != nil {
		t.Fatal(err)
	}
	late := teardown{host: newFakeHost().host(), runDir: dir, record: exampleRecord(), options: Options{}.withDefaults()}
	if err := late.stopMapper(t.Context()); err == nil {
		t.Error("the mapper of the later run is reported as stopped")
	}
	if alive, err := mapper.Alive(); !alive || err != nil {
		t.Errorf("the mapper of the later run is alive: %t, %v", alive, err)
	}
}
