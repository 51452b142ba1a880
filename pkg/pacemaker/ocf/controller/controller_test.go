package controller

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node/nodetest"
)

func TestMetadata(t *testing.T) {
	o := nodetest.New(t).Run(t.Context(), New, ocf.MetaData)
	if o.Code != ocf.Success {
		t.Fatal(o)
	}
	nodetest.Golden(t, "metadata.xml", o.Out)
	nodetest.Schemas(t, o.Out)
}

// expect runs a verb and compares its exit code, a part of its reason, and what it did.
func expect(t *testing.T, w *nodetest.World, verb ocf.Verb, code ocf.Code, reason, did string, env ...string) {
	t.Helper()
	o := w.Run(t.Context(), New, verb, env...)
	if o.Code != code || !strings.Contains(o.Reason, reason) || (reason == "") != (o.Reason == "") {
		t.Errorf("%s: %v %q, want %v %q", verb, o.Code, o.Reason, code, reason)
	}
	if got := w.Did(); got != did {
		t.Errorf("%s did %q, want %q", verb, got, did)
	}
}

const (
	probe     = "OCF_RESKEY_CRM_meta_interval=0"
	published = "publish off=false"
	withdrawn = "publish off=true"
)

// TestActions runs each verb twice with a daemon behind a real socket.
func TestActions(t *testing.T) {
	w := nodetest.New(t)
	w.Serve(t)
	expect(t, w, ocf.ValidateAll, ocf.Success, "", "")
	expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", probe)
	expect(t, w, ocf.Start, ocf.Success, "", published)
	expect(t, w, ocf.Start, ocf.Success, "", published)
	expect(t, w, ocf.Monitor, ocf.Success, "", "")
	expect(t, w, ocf.ReloadAgent, ocf.Success, "", published)
	expect(t, w, ocf.Stop, ocf.Success, "", withdrawn)
	expect(t, w, ocf.Stop, ocf.Success, "", withdrawn)
	expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", probe)
	expect(t, w, ocf.Promote, ocf.ErrUnimplemented, "", "")
}

func TestProbeWithoutDaemon(t *testing.T) {
	w := nodetest.New(t)
	w.Away = true
	expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", probe)
	expect(t, w, ocf.Stop, ocf.Success, "", "")
}

// A Pacemaker that was restarted has lost the attributes, and its probe is the only call that says so.
func TestProbeDuringAnElectionPublishes(t *testing.T) {
	w := nodetest.New(t)
	expect(t, w, ocf.Start, ocf.Success, "", published)
	w.Health.Quorum = false
	expect(t, w, ocf.Monitor, ocf.Success, "", published, probe)
}

func TestStartNeedsTheElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.New(t)
		w.Health.Quorum = false
		expect(t, w, ocf.Start, ocf.ErrGeneric, "has no quorum", "")
		expect(t, w, ocf.Stop, ocf.Success, "", withdrawn)
		w.Health.Manager = core.ManagerKeepone
		expect(t, w, ocf.Start, ocf.ErrConfigured, "manager", "")
		w.Health.Manager, w.Health.Quorum = core.ManagerPacemaker, true // the document was applied after the setup was loaded
		expect(t, w, ocf.Monitor, ocf.Success, "", published)
	})
}

// TestStartWithoutDaemon: a start without a daemon fails soon, because Pacemaker does nothing else
// meanwhile. A monitor publishes when the daemon is back.
func TestStartWithoutDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.New(t)
		w.Away = true
		began := time.Now()
		expect(t, w, ocf.Start, ocf.ErrGeneric, "not ready in time", "")
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("the start took %s", took)
		}
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "keeponed is dead", "")
		w.Away, w.Health.Quorum = false, false
		expect(t, w, ocf.Monitor, ocf.Success, "", "")
		w.Health.Quorum = true
		expect(t, w, ocf.Monitor, ocf.Success, "", published)
		expect(t, w, ocf.Monitor, ocf.Success, "", "")
		expect(t, w, ocf.Stop, ocf.Success, "", withdrawn)
		expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", probe)
	})
}

// TestStartKilledBeforeItRan: a start that Pacemaker kills before the agent runs leaves no memory.
// The first monitor that finds a healthy daemon publishes. The answer stays "not running", as OCF
// demands, until a start has run.
func TestStartKilledBeforeItRan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.New(t)
		w.Health.Quorum = false
		expect(t, w, ocf.Monitor, ocf.NotRunning, "", "")
		w.Health.Quorum = true
		expect(t, w, ocf.Monitor, ocf.NotRunning, "", published)
		expect(t, w, ocf.Monitor, ocf.NotRunning, "", "")
		expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", probe)
		expect(t, w, ocf.Start, ocf.Success, "", published)
		expect(t, w, ocf.Monitor, ocf.Success, "", "")
		expect(t, w, ocf.Stop, ocf.Success, "", withdrawn)
	})
}

// TestGrace: the monitor fails when no leader has answered for the grace. The time starts again
// after each answer.
func TestGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.New(t)
		expect(t, w, ocf.Start, ocf.Success, "", published)
		for range 2 {
			w.Health.Quorum, w.Health.Healthy, w.Health.Reason = false, false, "no leader"
			expect(t, w, ocf.Monitor, ocf.Success, "", "")
			time.Sleep(10 * time.Second)
			expect(t, w, ocf.Monitor, ocf.Success, "", "")
			time.Sleep(5 * time.Second)
			expect(t, w, ocf.Monitor, ocf.ErrGeneric, "no leader with a quorum for 15s", "")
			expect(t, w, ocf.Monitor, ocf.Success, "", "", "OCF_RESKEY_grace=30")
			w.Health.Quorum, w.Health.Healthy = true, true
			expect(t, w, ocf.Monitor, ocf.Success, "", "")
		}
		w.Health.Healthy, w.Health.Reason = false, "disk is full"
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "disk is full", "")
	})
}

// TestDeadDaemon: the monitor waits for a daemon that restarts. If the daemon is dead, it fails and
// deletes the attributes of services that do not run here.
func TestDeadDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.New(t)
		w.Health.Services["two"] = pacemaker.Eligibility{OK: true, Score: 1}
		expect(t, w, ocf.Start, ocf.Success, "", published)
		w.Attributes["keepone-one"], w.Attributes["keepone-two"] = "1", "1"
		w.Activate(t) // service one runs here
		w.Back = time.Now().Add(2 * time.Second)
		expect(t, w, ocf.Monitor, ocf.Success, "", "")
		w.Away, w.NoCluster = true, errors.New("no attrd")
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "keeponed is dead", "delete keepone-two")
		w.NoCluster = nil // the first attempt had failed
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "systemctl status keeponed", "delete keepone-two")
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "keeponed is dead", "") // once is enough
		if w.Attributes["keepone-one"] != "1" {
			t.Error("a service that runs here lost its attribute")
		}
		w.Facts = release.Facts{}
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "keeponed is dead", "delete keepone-one")
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "keeponed is dead", "")
		w.Activate(t)
		w.Away = false
		expect(t, w, ocf.Monitor, ocf.Success, "", "")
		w.Away = true
		expect(t, w, ocf.Monitor, ocf.ErrGeneric, "keeponed is dead", "delete keepone-two")
		w.Blind = errors.New("no cgroup v2") // then service one may still run
		expect(t, w, ocf.Stop, ocf.Success, "", "delete keepone-two")
		expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", probe)
	})
}

func TestParameters(t *testing.T) {
	expect(t, nodetest.New(t), ocf.ValidateAll, ocf.ErrConfigured, "number of seconds", "", "OCF_RESKEY_grace=soon")
}
