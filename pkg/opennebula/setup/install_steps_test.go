package setup

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestSetupStopsAtAFailure: a setup that has failed halfway must not look complete.
func TestSetupStopsAtAFailure(t *testing.T) {
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		m := newMemoryCloud(t)
		m.cloud.Hosts = m.cloud.Hosts[:2]
		return m.Daemon, m.cloud, func() error {
			done, err := m.setUp(t, opennebula.SetupRequest{})
			for _, text := range failedChecks(done.Checks) {
				if strings.Contains(text, accesstest.ErrBroken.Error()) {
					return errors.New(text)
				}
			}
			return err
		}
	}, "monitor port", "one.hostpool.monitoring")
}

func TestRemovalStopsAtAFailure(t *testing.T) {
	for name, hadScript := range map[string]bool{"with a backup": true, "without a backup": false} {
		t.Run(name, func(t *testing.T) {
			accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
				m := newInstalledCloud(t)
				if !hadScript {
					delete(m.files, backup)
				}
				accesstest.PutRow(t, m.Daemon, opennebula.Losses, opennebula.LossKey("one", "n1"), opennebula.Loss{})
				return m.Daemon, m.cloud, func() error {
					_, err := m.setUp(t, opennebula.SetupRequest{Remove: true})
					return err
				}
			})
		})
	}
}

// TestRepeatedSetup: it repairs what has changed since the last setup, and nothing else.
func TestRepeatedSetup(t *testing.T) {
	const installedScript = "Installed the script " + script + "."
	const noted = "Recorded the pools of OpenNebula's datastores and its monitoring port."
	monitorConf := func(code int, err error) func(*memoryCloud) {
		return func(m *memoryCloud) {
			m.results["monitor port"] = accesstest.CommandResult{Code: code, Output: "NETWORK = [ PORT = 4200 ]", Err: err}
		}
	}
	for name, c := range map[string]struct {
		change func(*memoryCloud)
		pause  *int
		did    string
		fails  string
	}{
		"nothing has changed": {change: func(*memoryCloud) {}},
		"the same pause":      {change: func(*memoryCloud) {}, pause: new(defaultPause)},
		"another pause": {
			change: func(m *memoryCloud) { m.cloud.Hooks[0] = onedtest.HookDefinition(hookName) + hookTemplate(5) }, pause: new(1),
			did: "Changed the hook keepone_host_error (0): it waits 1 minute for a host to come back.",
		},
		"only an unrelated hook is left": {
			change: func(m *memoryCloud) {
				m.cloud.Hooks = nil
				m.addHook("mail", "mail.sh")
			},
			did: "Created the hook keepone_host_error (1). It runs host_error.rb when OpenNebula has lost a host.",
		},
		"the program is writable": {
			change: func(m *memoryCloud) { m.files[program] = regularFile("777", "program") }, did: "Updated the program " + program + ".",
		},
		"the script is missing": {change: func(m *memoryCloud) { delete(m.files, script) }, did: installedScript},
		"the script is one that has a backup": {
			change: func(m *memoryCloud) { m.files[script] = m.files[backup] }, did: installedScript,
		},
		"the script is a link": {
			change: func(m *memoryCloud) { m.files[script] = oned.File{Kind: oned.KindOther, Mode: "0"} }, fails: "is not a regular file",
		},
		"the hooks' directory is a link": {
			change: func(m *memoryCloud) { m.files[hooksDir] = oned.File{Kind: oned.KindOther, Mode: "0"} }, fails: "install OpenNebula",
		},
		"a new pool":                  {change: func(m *memoryCloud) { m.cloud.CephPool = "vms" }, did: noted + "\n" + enabledStorageFence},
		"another port of monitord":    {change: monitorConf(0, nil), did: noted},
		"monitord.conf is unreadable": {change: monitorConf(2, nil)},
		"its reading is interrupted":  {change: monitorConf(0, accesstest.ErrBroken)},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newInstalledCloud(t)
			c.change(m)
			done, err := m.setUp(t, opennebula.SetupRequest{Pause: c.pause})
			if did := strings.Join(done.Did, " "); did != c.did || !accesstest.ErrorContains(err, c.fails) {
				t.Errorf("did %q, %v\nwant %q, %q", did, err, c.did, c.fails)
			}
		})
	}
}

func TestFailedChangeOfTheHookIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newInstalledCloud(t)
		accesstest.WatchSteps(m.Daemon, m.cloud).Fail("one.hook.update")
		done, err := m.setUp(t, opennebula.SetupRequest{Pause: new(5)})
		if !accesstest.ErrorContains(err, accesstest.ErrBroken.Error()) || len(done.Did) > 0 {
			t.Errorf("did %q, %v", done.Did, err)
		}
	})
}

// TestSetupEnablesRestarts: the operator reads that keepone restarts VMs only if that is true.
func TestSetupEnablesRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		level     int
		byHook    bool
		failing   string
		announced bool
	}{
		"by default":             {level: core.Level, announced: true},
		"the hook restarts them": {level: core.Level, byHook: true},
		"the commit fails":       {level: core.Level, failing: "core.SetRow"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMemoryCloud(t)
			m.cluster.Change(func(state *core.State) { state.Level = c.level })
			m.cluster.ChangeSpec(func(spec *core.ServiceSpec) { spec.Guests.ByHook = c.byHook })
			accesstest.WatchSteps(m.Daemon, m.cloud).Fail(c.failing)
			done, err := m.setUp(t, opennebula.SetupRequest{})
			announced := slices.Contains(done.Did, "Enabled the restart of the VMs of lost hosts.\n"+enabledCrashRestart)
			if announced != c.announced || (err != nil) != (c.failing != "") {
				t.Fatalf("did %q, %v", done.Did, err)
			}
			if err != nil && !accesstest.ErrorContains(err, "Done before that: Installed the program") {
				t.Errorf("the error omits what was done: %v", err)
			}
			if err == nil && len(done.Checks) == 0 {
				t.Error("no check follows the setup")
			}
		})
	}
}

// TestRepeatedSetupKeepsItsTime: keepone handles only losses after that time, so a later one would drop an open loss.
func TestRepeatedSetupKeepsItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newInstalledCloud(t)
		first := m.cluster.Now()
		time.Sleep(time.Hour)
		m.cloud.CephPool = "vms"
		accesstest.Must(m.setUp(t, opennebula.SetupRequest{}))
		state := m.cluster.State()
		if setup, on := opennebula.Restarts(&state, "one"); !on || setup.Since != first || !slices.Equal(setup.Pools, []string{"vms"}) {
			t.Errorf("%+v, %t", setup, on)
		}
	})
}

// TestRemoval: it removes only what is keepone's.
func TestRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newInstalledCloud(t)
		m.addHook(hookName, "mail.sh")
		m.files[backupPath(1)] = m.files[backup]
		m.files[backup] = oned.File{Kind: oned.KindOther, Mode: "0"}
		steps := accesstest.WatchSteps(m.Daemon, m.cloud)
		done, err := m.setUp(t, opennebula.SetupRequest{Remove: true})
		accesstest.Expect(t, done.Did, err, "Disabled the restart of the VMs of lost hosts.", "Removed the hook keepone_host_error (0).",
			"Restored the previous script "+script+".", "Removed the fast start.", "Removed the program "+program+".")
		if len(done.Checks) > 0 || steps.Take("reload") != 1 {
			t.Errorf("systemd has not reloaded its units, or there are checks: %+v", done.Checks)
		}
		done, err = m.setUp(t, opennebula.SetupRequest{Remove: true})
		accesstest.Expect(t, done.Did, err)
	})
}

func TestRemovalWithoutBackupAndSystemd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newInstalledCloud(t)
		delete(m.files, backup)
		delete(m.files, systemdDir)
		accesstest.WatchSteps(m.Daemon, m.cloud).Fail("reload")
		done, err := m.setUp(t, opennebula.SetupRequest{Remove: true})
		if _, left := m.files[script]; err != nil || left || !slices.Contains(done.Did, "Removed the script "+script+".") {
			t.Errorf("did %q, %v", done.Did, err)
		}
	})
}

// TestRemovalNamesDisabledHosts: nothing enables such a host any more when it is back.
func TestRemovalNamesDisabledHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newInstalledCloud(t)
		for node, loss := range map[core.NodeName]opennebula.Loss{"n1": {Open: true, Down: 1}, "n2": {Open: true}, "n3": {Down: 1}} {
			accesstest.PutRow(t, m.Daemon, opennebula.Losses, opennebula.LossKey("one", node), loss)
		}
		done := accesstest.Must(m.setUp(t, opennebula.SetupRequest{Remove: true}))
		want := "Disabled the restart of the VMs of lost hosts. n1 may be disabled in OpenNebula: when it is back, run `onehost enable`."
		if done.Did[0] != want {
			t.Errorf("did %q", done.Did[0])
		}
		state := m.cluster.State()
		if left := opennebula.Losses.All(&state); len(left) > 0 {
			t.Errorf("losses are left: %v", left)
		}
	})
}

// TestSetupAndCheckAreRefused: both need the container, which only the holder reaches.
func TestSetupAndCheckAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*memoryCloud)
		says   string
	}{
		"the service has moved":  {func(m *memoryCloud) { m.cluster.MoveTo("n3") }, "has just moved away from n2"},
		"the service is stopped": {func(m *memoryCloud) { m.cluster.StopService() }, "is not running: run `keepone service start"},
		"the login is of another kind of probe": {
			func(m *memoryCloud) { m.cluster.Has.Spec.Services[0].Probes[0].Kind = "http" }, "has not found OpenNebula",
		},
		"a stopped service without a probe": {
			func(m *memoryCloud) {
				m.cluster.StopService()
				m.cluster.Has.Spec.Services[0].Probes = nil
			}, "has not found OpenNebula",
		},
		"keepone-host is missing on the node": {
			func(m *memoryCloud) {
				m.FrontEnds.Program = func() ([]byte, error) { return nil, accesstest.ErrBroken }
			}, "read the program for the container",
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMemoryCloud(t)
			c.change(m)
			_, err := m.setUpFrontEnd(t.Context(), accesstest.Root, opennebula.SetupRequest{Service: "one"}, requeststest.Ignore)
			if _, installed := m.files[program]; installed || !accesstest.ErrorContains(err, c.says) {
				t.Errorf("setup: %v", err)
			}
			_, err = m.checkFrontEnd(t.Context(), accesstest.Root, opennebula.CheckRequest{Service: "one"}, requeststest.Ignore)
			if !accesstest.ErrorContains(err, c.says) {
				t.Errorf("check: %v", err)
			}
		})
	}
}

// TestHolderRefusesAServiceWithoutALogin: the probe may have been removed since another node checked the request.
func TestHolderRefusesAServiceWithoutALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryCloud(t)
		m.cluster.ChangeSpec(func(spec *core.ServiceSpec) { spec.Probes = nil })
		if _, err := m.setUp(t, opennebula.SetupRequest{}); !accesstest.ErrorContains(err, "has not found OpenNebula") {
			t.Error(err)
		}
	})
}

func TestOneSetupAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryCloud(t)
		m.results["list"] = accesstest.CommandResult{Hangs: true}
		first := make(chan error)
		go func() {
			_, err := m.setUp(t, opennebula.SetupRequest{})
			first <- err
		}()
		synctest.Wait()
		if _, err := m.setUp(t, opennebula.SetupRequest{Remove: true}); !rpc.IsRefused(err) {
			t.Errorf("the second one: %v", err)
		}
		if err := <-first; err != nil {
			t.Errorf("the first one: %v", err)
		}
	})
}

func TestFailedReloadShowsItsOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryCloud(t)
		m.results["reload"] = accesstest.CommandResult{Code: 1, Output: "no bus"}
		if _, err := m.setUp(t, opennebula.SetupRequest{}); !accesstest.ErrorContains(err, "exit code 1") || !accesstest.ErrorContains(err, "no bus") {
			t.Error(err)
		}
	})
}

// TestModeOfTheScript: whoever may read the former script may run keepone's.
func TestModeOfTheScript(t *testing.T) {
	for mode, want := range map[string]string{"644": "755", "640": "750", "0": "500", "unknown": "755"} {
		if got := executable(mode); got != want {
			t.Errorf("mode %s becomes %s, want %s", mode, got, want)
		}
	}
}

// A cluster whose last setup has run with an older version gets the newer protections with its next setup.
func TestNextSetupEnablesWhatAnOlderOneLacks(t *testing.T) {
	for announcement, forget := range map[string]func(*opennebula.Setup){
		enabledStorageFence: func(s *opennebula.Setup) { s.StorageFence = false },
		enabledCrashRestart: func(s *opennebula.Setup) { s.CrashesSince = time.Time{} },
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newInstalledCloud(t)
			m.cloud.CephPool = "vms"
			old, _ := m.restarts()
			old.Pools = []string{"vms"}
			forget(&old)
			accesstest.PutRow(t, m.Daemon, opennebula.Setups, "one", old)
			for _, want := range []string{announcement, ""} {
				done, err := m.setUp(t, opennebula.SetupRequest{})
				setup, _ := m.restarts()
				if err != nil || strings.Join(done.Did, "") != want || !setup.StorageFence || setup.CrashesSince.IsZero() {
					t.Errorf("it did %q, and stored %+v: %v", done.Did, setup, err)
				}
			}
		})
	}
}
