package container

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node/nodetest"
)

func TestMetadata(t *testing.T) {
	o := nodetest.New(t).Run(t.Context(), New, ocf.MetaData, "OCF_RESKEY_service=")
	if o.Code != ocf.Success {
		t.Fatal(o)
	}
	nodetest.Golden(t, "metadata.xml", o.Out)
	nodetest.Schemas(t, o.Out)
}

// expect runs a verb and compares its exit code, a part of its reason, and its calls.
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

const only = "OCF_RESKEY_mode=container"

// The whole of a service as one resource, against a daemon behind a real socket, each verb twice.
func TestWholeLife(t *testing.T) {
	w := nodetest.New(t)
	w.Serve(t)
	w.Claim = func(context.Context, pacemaker.Claim, func(api.Progress)) (pacemaker.Claimed, error) {
		w.Activate(t)
		return pacemaker.Claimed{Epoch: 3}, nil
	}
	expect(t, w, ocf.ValidateAll, ocf.Success, "", "")
	expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", "OCF_RESKEY_CRM_meta_interval=0")
	expect(t, w, ocf.Start, ocf.Success, "", `claim one ""`)
	expect(t, w, ocf.Start, ocf.Success, "", "")
	for _, depth := range []string{"0", "10", "20"} {
		expect(t, w, ocf.Monitor, ocf.Success, "", "", "OCF_CHECK_LEVEL="+depth)
	}
	expect(t, w, ocf.ReloadAgent, ocf.Success, "", "")
	expect(t, w, ocf.Stop, ocf.Success, "", "stop, wake")
	expect(t, w, ocf.Stop, ocf.Success, "", "")
	expect(t, w, ocf.Monitor, ocf.NotRunning, "", "")
	for _, verb := range []ocf.Verb{ocf.Promote, ocf.Demote, ocf.Notify, "migrate_to"} {
		expect(t, w, verb, ocf.ErrUnimplemented, "", "")
	}
}

// The container alone, on a volume that other resources map and mount.
func TestContainerLife(t *testing.T) {
	w := nodetest.New(t)
	w.Claim = func(context.Context, pacemaker.Claim, func(api.Progress)) (pacemaker.Claimed, error) {
		w.Activate(t)
		return pacemaker.Claimed{Epoch: 3}, nil
	}
	expect(t, w, ocf.Start, ocf.ErrGeneric, "not mapped here", "", only)
	r := w.Activate(t)
	w.Facts = release.Facts{MapperAlive: true, MapperHasProcesses: true}
	expect(t, w, ocf.Start, ocf.ErrGeneric, "not mounted at /v/one", "", only)
	w.Facts.Mounted = true
	expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", only)
	expect(t, w, ocf.Start, ocf.Success, "", `wake, claim one ""`, only)
	expect(t, w, ocf.Monitor, ocf.Success, "", "", only)
	expect(t, w, ocf.Stop, ocf.Success, "", "stop container, wake", only)
	expect(t, w, ocf.Stop, ocf.Success, "", "", only)
	expect(t, w, ocf.Monitor, ocf.NotRunning, "", "", only)
	if !w.Facts.Mounted || !w.Facts.MapperAlive {
		t.Error("the volume did not stay")
	}
	r.Run++ // a later run of the same grant is not taken for the one that was stopped
	if err := r.Save(w.RunDir); err != nil {
		t.Fatal(err)
	}
	expect(t, w, ocf.Stop, ocf.Success, "", "stop container, wake", only)
}

func TestMonitor(t *testing.T) {
	alive := release.Facts{InitAlive: true, HasProcesses: true, Mounted: true, MapperAlive: true, MapperHasProcesses: true}
	volume := release.Facts{Mounted: true, MapperAlive: true, MapperHasProcesses: true}
	lostVolume := release.Facts{InitAlive: true, HasProcesses: true, MapperAlive: true}
	for name, tt := range map[string]struct {
		facts  release.Facts
		blind  error
		depth  string
		mode   string
		probed pacemaker.Probed
		mute   error // the daemon answers a probe with this
		code   ocf.Code
		reason string
	}{
		"alive":                     {facts: alive, code: ocf.Success},
		"level 0 does not ask":      {facts: alive, probed: pacemaker.Probed{Reason: "sick"}, code: ocf.Success},
		"level 10":                  {facts: alive, depth: "10", probed: pacemaker.Probed{Reason: "blocklisted"}, code: ocf.ErrGeneric, reason: "blocklisted"},
		"level 20":                  {facts: alive, depth: "20", probed: pacemaker.Probed{Reason: "oned does not answer"}, code: ocf.ErrGeneric, reason: "oned"},
		"level 20, well":            {facts: alive, depth: "20", probed: pacemaker.Probed{OK: true}, code: ocf.Success},
		"no daemon":                 {facts: alive, depth: "20", mute: errors.New("gone"), code: ocf.Success},
		"no daemon, no mount":       {facts: lostVolume, depth: "10", mute: errors.New("gone"), code: ocf.ErrGeneric, reason: "disappeared"},
		"no daemon, no mount, 0":    {facts: lostVolume, code: ocf.Success},
		"nothing":                   {code: ocf.NotRunning},
		"container ended":           {facts: volume, code: ocf.ErrGeneric, reason: "container gone, processes gone, mount there"},
		"volume is another's":       {facts: volume, mode: modeContainer, code: ocf.NotRunning},
		"a process survived":        {facts: release.Facts{HasProcesses: true}, mode: modeContainer, code: ocf.ErrGeneric, reason: "processes there"},
		"the kernel can't be asked": {facts: alive, blind: errors.New("no cgroup v2"), code: ocf.ErrGeneric, reason: "no cgroup v2"},
	} {
		t.Run(name, func(t *testing.T) {
			w := nodetest.New(t)
			w.Activate(t)
			w.Facts, w.Blind, w.Probed, w.NoProbe = tt.facts, tt.blind, tt.probed, tt.mute
			expect(t, w, ocf.Monitor, tt.code, tt.reason, "", "OCF_CHECK_LEVEL="+tt.depth, "OCF_RESKEY_mode="+tt.mode)
		})
	}
}

// A stop needs no daemon and never reports stopped while something may run (I7).
func TestStopIsHonest(t *testing.T) {
	for _, mode := range []string{modeWhole, modeContainer} {
		w := nodetest.New(t)
		w.Away = true
		w.Activate(t)
		w.Result = release.Result{Reasons: []string{"contain: pid 7 in state D"}}
		o := w.Run(t.Context(), New, ocf.Stop, "OCF_RESKEY_mode="+mode)
		if o.Code != ocf.ErrGeneric || !strings.Contains(o.Reason, "pid 7 in state D") {
			t.Errorf("%s: %+v", mode, o)
		}
		w.Result = release.Result{Contained: true, Reasons: []string{"sync: EIO"}}
		o = w.Run(t.Context(), New, ocf.Stop, "OCF_RESKEY_mode="+mode)
		if o.Code != ocf.Success || !strings.Contains(o.Log, "EIO") {
			t.Errorf("%s: %+v", mode, o)
		}
	}
}

// Processes that hang on a kernel mapping can be killed when its requests have failed, a minute
// after the loss of Ceph. The stop waits for that as long as it may, because a failed stop gets the
// node powered off. If the connection can be cut, it does not wait.
func TestStopOutlastsKernelRequests(t *testing.T) {
	for _, tt := range []struct {
		kind  release.Kind
		mode  string
		hangs time.Duration
		code  ocf.Code
		took  time.Duration // at most
	}{
		{release.KindKRBD, modeWhole, time.Minute, ocf.Success, 61 * time.Second},
		{release.KindKRBD, modeContainer, time.Minute, ocf.Success, 61 * time.Second},
		{release.KindKRBD, modeContainer, time.Hour, ocf.ErrGeneric, 2 * time.Minute},
		{release.KindLoop, modeWhole, time.Minute, ocf.ErrGeneric, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := nodetest.New(t)
			r := w.Activate(t)
			r.Storage.Kind = tt.kind
			if err := r.Save(w.RunDir); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			w.Hangs = began.Add(tt.hangs)
			o := w.Run(t.Context(), New, ocf.Stop, "OCF_RESKEY_CRM_meta_timeout=120000", "OCF_RESKEY_mode="+tt.mode)
			if took := time.Since(began); o.Code != tt.code || took > tt.took {
				t.Errorf("%s %s: %v after %s: %s", tt.kind, tt.mode, o.Code, took, o.Reason)
			}
		})
	}
}

// The container gets its own time to shut down, and the rest of the stop still fits the action's timeout.
func TestGraceFitsTheTimeout(t *testing.T) {
	for _, tt := range []struct{ timeout, mode, want string }{
		{"120000", modeWhole, "30s"},
		{"90000", modeWhole, "30s"},
		{"60000", modeWhole, "19s"},
		{"20000", modeWhole, "6s"},
		{"60000", modeContainer, "30s"},
		{"20000", modeContainer, "6s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := nodetest.New(t)
			r := w.Activate(t)
			r.ShutdownTimeout = 30e9
			if err := r.Save(w.RunDir); err != nil {
				t.Fatal(err)
			}
			w.Run(t.Context(), New, ocf.Stop, "OCF_RESKEY_CRM_meta_timeout="+tt.timeout, "OCF_RESKEY_mode="+tt.mode)
			if got := strings.Join(w.Graceful, " "); got != tt.want {
				t.Errorf("%s of %s ms: %s, want %s", tt.mode, tt.timeout, got, tt.want)
			}
		})
	}
}

// A claim is asked again while the daemon restarts, and the last line that was heard is the reason when time is up.
func TestStartWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.New(t)
		asked := 0
		w.Claim = func(_ context.Context, _ pacemaker.Claim, send func(api.Progress)) (pacemaker.Claimed, error) {
			asked++
			send(api.Progress{Text: "fsck"})
			return pacemaker.Claimed{}, &rpc.Error{Code: rpc.CodeUnknown, Message: "keeponed went away"}
		}
		o := w.Run(t.Context(), New, ocf.Start)
		if o.Code != ocf.ErrGeneric || !strings.Contains(o.Reason, "keeponed went away") || asked < 10 {
			t.Errorf("%v %q, asked %d times", o.Code, o.Reason, asked)
		}
	})
}

// TestAttempts: a start that failed is repeated on the node as often as the resource's parameter
// says. Between two attempts the service is stopped.
func TestAttempts(t *testing.T) {
	for _, tt := range []struct {
		attempts, mode string
		fails          int // so many claims, then one that succeeds
		manager        core.Manager
		code           ocf.Code
		did            string
	}{
		{"", modeWhole, 1, core.ManagerPacemaker, ocf.ErrGeneric, "claim"},
		{"3", modeWhole, 2, core.ManagerPacemaker, ocf.Success, "claim, stop, wake, claim, stop, wake, claim"},
		{"3", modeContainer, 1, core.ManagerPacemaker, ocf.Success, "wake, claim, stop container, wake, claim"},
		{"2", modeWhole, 9, core.ManagerPacemaker, ocf.ErrGeneric, "claim, stop, wake, claim"},
		{"3", modeWhole, 9, core.ManagerKeepone, ocf.ErrConfigured, "claim"}, // a repetition would not help
	} {
		synctest.Test(t, func(t *testing.T) {
			w := nodetest.New(t)
			w.Health.Manager = tt.manager
			w.Activate(t)
			w.Facts = release.Facts{Mounted: true, MapperAlive: true, MapperHasProcesses: true}
			asked := 0
			w.Claim = func(context.Context, pacemaker.Claim, func(api.Progress)) (pacemaker.Claimed, error) {
				if asked++; asked <= tt.fails {
					w.Facts = release.Facts{Mounted: true, MapperAlive: true, MapperHasProcesses: true} // left by a failed start
					return pacemaker.Claimed{}, rpc.Refuse("no container")
				}
				return pacemaker.Claimed{Epoch: 3}, nil
			}
			o := w.Run(t.Context(), New, ocf.Start, "OCF_RESKEY_attempts="+tt.attempts, "OCF_RESKEY_mode="+tt.mode)
			if did := strings.ReplaceAll(w.Did(), ` one ""`, ""); o.Code != tt.code || did != tt.did {
				t.Errorf("%s attempts: %v %q, did %q, want %v, %q", tt.attempts, o.Code, o.Reason, did, tt.code, tt.did)
			}
		})
	}
}

func TestStartIsNotRepeatedOnABrokenVolume(t *testing.T) {
	for mode, want := range map[string]int{modeContainer: 1, modeWhole: 3} {
		synctest.Test(t, func(t *testing.T) {
			w := nodetest.New(t)
			w.Activate(t)
			w.Facts = release.Facts{Mounted: true, MapperAlive: true, MapperHasProcesses: true}
			w.Probed = pacemaker.Probed{Reason: "its device can't be read"}
			claims := 0
			w.Claim = func(context.Context, pacemaker.Claim, func(api.Progress)) (pacemaker.Claimed, error) {
				claims++
				return pacemaker.Claimed{}, rpc.Refuse("its volume fails")
			}
			o := w.Run(t.Context(), New, ocf.Start, "OCF_RESKEY_attempts=3", "OCF_RESKEY_mode="+mode)
			if o.Code != ocf.ErrGeneric || claims != want {
				t.Errorf("mode %s: %v after %d claims, want %d", mode, o.Code, claims, want)
			}
		})
	}
}

func TestAttemptsPauseForTheBackoff(t *testing.T) {
	for backoff, want := range map[time.Duration]time.Duration{0: time.Second, 8 * time.Second: 8 * time.Second, time.Hour: 45 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			w := nodetest.New(t)
			w.Activate(t)
			w.Facts = release.Facts{}
			var claims []time.Time
			w.Claim = func(context.Context, pacemaker.Claim, func(api.Progress)) (pacemaker.Claimed, error) {
				claims = append(claims, time.Now())
				w.Health.Backoff = map[core.ServiceName]time.Duration{"one": backoff, "two": time.Minute}
				return pacemaker.Claimed{}, rpc.Refuse("no container")
			}
			w.Run(t.Context(), New, ocf.Start, "OCF_RESKEY_attempts=2", "OCF_RESKEY_CRM_meta_timeout=180000")
			if len(claims) != 2 || claims[1].Sub(claims[0]) != want {
				t.Errorf("with a back-off of %v: claims at %v, expected two that are %v apart", backoff, claims, want)
			}
		})
	}
}

func TestParameters(t *testing.T) {
	w := nodetest.New(t)
	expect(t, w, ocf.ValidateAll, ocf.ErrConfigured, "not one of: whole, container", "", "OCF_RESKEY_mode=half")
	expect(t, w, ocf.ValidateAll, ocf.ErrConfigured, "not a number from 1", "", "OCF_RESKEY_attempts=0")
	expect(t, w, ocf.Monitor, ocf.ErrConfigured, "service is missing", "", "OCF_RESKEY_service=")
	// The probes on every node before the first start. Pacemaker stops whatever they can't exclude,
	// and fences a node whose stop fails.
	probe := "OCF_RESKEY_CRM_meta_interval=0"
	expect(t, w, ocf.Monitor, ocf.ErrInstalled, "not one of: whole, container", "", "OCF_RESKEY_mode=half", probe)
	expect(t, w, ocf.Monitor, ocf.ErrInstalled, "service is missing", "", "OCF_RESKEY_service=", probe)
	expect(t, w, ocf.Stop, ocf.Success, "", "", "OCF_RESKEY_service=")
	w.Activate(t)
	expect(t, w, ocf.Stop, ocf.Success, "", "stop, wake", "OCF_RESKEY_mode=half")
}
