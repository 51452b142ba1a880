package roll

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/plantest"
)

// turns returns the log of a roll in which each node has the same turn.
func turns(turn string) string {
	return strings.Join([]string{strings.ReplaceAll(turn, "N", "a"), strings.ReplaceAll(turn, "N", "c"), strings.ReplaceAll(turn, "N", "b")}, ", ")
}

func TestEachNodeTakesItsTurn(t *testing.T) {
	both := update
	both.Reboot = true
	for name, c := range map[string]struct {
		ask      plan.StartRoll
		required bool
		turn     string
		ended    string
	}{
		"reboot":          {reboot, false, "reboot N", "reboot on 3 nodes"},
		"command":         {update, false, "run N", "`update` on 3 nodes"},
		"reboot required": {update, true, "run N, reboot N", "`update` on 3 nodes, and a reboot on 3 of them"},
		"both":            {both, false, "run N, reboot N", "`update` and reboot on 3 nodes"},
	} {
		inWorld(t, name, func(w *world) {
			w.result.RebootRequired = c.required
			w.start(c.ask)
			w.ends("")
			w.wantLog(turns("noout N, drain N, " + c.turn + ", undrain N, unset N"))
			want := []string{"a is rolled: 1 of 3", "c is rolled: 2 of 3", "the roll is complete: " + c.ended}
			if !slices.Equal(w.Events[1:], want) {
				w.t.Errorf("events %q, want %q", w.Events[1:], want)
			}
			took := w.roll().Took
			if len(took) != 3 || len(took["a"]) != 7+strings.Count(c.turn, ",") || took["a"][plan.StepCheck] != 1 {
				w.t.Errorf("times of the steps: %v", took)
			}
		})
	}
}

func TestRollKeepsWhatAnOperatorHasSet(t *testing.T) {
	inWorld(t, "drain and flag", func(w *world) {
		w.SetStandby("c", true)
		w.NoOut = []string{"c"}
		w.start(reboot)
		w.ends("complete")
		w.wantText(w.Logged(), "unset a, reboot c, noout b")
	})
}

// hazards are reasons why a node must not leave.
var hazards = map[string]func(*world){
	"maintenance mode is on":            func(w *world) { w.Has.Maintenance.On = true },
	"c is not online":                   func(w *world) { w.SetState("c", core.NodeDown) },
	"c is shutting down":                func(w *world) { w.announceShutdown("c") },
	"one on b: ":                        func(w *world) { w.Grant("b", core.PhaseStarting) },
	"osd.7 is down":                     func(w *world) { w.Health.OSDsDown = []string{"7"} },
	"health fails":                      func(w *world) { w.Fails["health"] = true },
	"costs fails":                       func(w *world) { w.Fails["costs"] = true },
	"Ceph would stop":                   func(w *world) { w.CephCost = func([]string) string { return "Ceph would stop" } },
	"no leader has received heartbeats": func(w *world) { w.ChangeFacts = func(f *api.Facts) { f.View.Settled = false } },
	"no leader":                         func(w *world) { w.ChangeFacts = func(f *api.Facts) { f.Quorum = false } },
	"no recent heartbeat from c": func(w *world) {
		w.changeView("c", func(v *core.NodeView) { v.Live = core.LiveSuspect })
	},
	"c sends heartbeats, but the leader has no recent report": func(w *world) {
		w.changeView("c", func(v *core.NodeView) { v.Report = nil })
	},
}

func TestNoNodeLeavesDuringAHazard(t *testing.T) {
	for reason, cause := range hazards {
		inWorld(t, "start/"+reason, func(w *world) {
			cause(w)
			w.refuses(reboot, reason)
		})
		for _, step := range []plan.Step{plan.StepCheck, plan.StepDrain, plan.StepStopVMs} {
			inWorld(t, string(step)+"/"+reason, func(w *world) {
				w.addVM(plantest.VM{Node: "a", Unmovable: "PCI"})
				w.start(with(reboot, plan.UnmovableStop))
				w.reach("a", step)
				cause(w)
				w.waits(step, reason)
				w.wantCount("poweroff", 0)
			})
		}
		inWorld(t, "after the command/"+reason, func(w *world) {
			w.result.RebootRequired = true
			w.start(update)
			w.begun()
			cause(w)
			w.waits(plan.StepCommand, reason)
		})
	}
}

func TestNodeChecksAgainBeforeItBegins(t *testing.T) {
	causes := map[string]func(*world){
		"a is not drained any more":    func(w *world) { w.SetStandby("a", false) },
		"is not drained any more":      func(w *world) { w.Grant("a", core.PhaseRunning) },
		"a still runs the VM one-0":    func(w *world) { w.addVM(plantest.VM{Node: "a"}) },
		"a still runs the VM firewall": func(w *world) { w.Foreign["a"] = []string{"firewall"} },
		"its libvirt does not respond": func(w *world) { w.Fails[opennebula.MethodDomains] = true },
	}
	for _, reason := range []string{"maintenance mode is on", "c is not online", "c is shutting down", "Ceph would stop", "no leader"} {
		causes[reason] = hazards[reason]
	}
	for reason, cause := range causes {
		for step, ask := range map[plan.Step]plan.StartRoll{plan.StepReboot: reboot, plan.StepCommand: update} {
			inWorld(t, string(step)+"/"+reason, func(w *world) {
				w.start(ask)
				w.reach("a", step)
				cause(w)
				w.waits(step, reason)
				w.wantLog("noout a, drain a")
			})
		}
	}
	inWorld(t, "no daemon", func(w *world) {
		w.noDaemon = "c"
		w.start(reboot)
		w.reach("c", plan.StepReboot)
		w.tick(time.Second)
		if waits := w.roll().Waits; waits != "" {
			w.t.Errorf("a node that may still begin is reported: %s", waits)
		}
		w.waits(plan.StepReboot, "keeponed on c has not begun")
	})
	inWorld(t, "not committed", func(w *world) {
		w.start(reboot)
		w.reach("a", plan.StepReboot)
		w.Fails["commit"] = true
		w.run(time.Minute)
		w.wantCount("reboot", 0)
	})
	inWorld(t, "a VM has started since Begun", func(w *world) {
		w.staysInBoot = true
		w.start(reboot)
		w.begun()
		w.staysInBoot = false
		vm := w.addVM(plantest.VM{Node: "a"})
		w.waits(plan.StepReboot, "the node is not back")
		vm.Off = true
		w.ends("complete")
	})
	inWorld(t, "a command is followed although a VM has started", func(w *world) {
		w.start(update)
		w.begun()
		w.addVM(plantest.VM{Node: "a"})
		w.ends("complete")
	})
}

func TestObstaclePausesTheEvacuation(t *testing.T) {
	for step, log := range map[plan.Step]string{plan.StepFlag: "", plan.StepMoveVMs: "noout a", plan.StepDrain: "noout a, migrate vm0"} {
		inWorld(t, string(step), func(w *world) {
			w.addVM(plantest.VM{Node: "a"})
			w.start(reboot)
			w.reach("a", step)
			w.Has.Maintenance.On = true
			w.waits(step, "maintenance")
			w.wantLog(log)
		})
	}
}

func TestTimeouts(t *testing.T) {
	inWorld(t, "a pause does not count", func(w *world) {
		w.start(reboot)
		w.Health.Unclean = 1
		w.run(30 * time.Second)
		w.Has.Maintenance.On = true
		w.tick(time.Second)
		w.run(4 * time.Minute)
		w.Has.Maintenance.On = false
		w.tick(time.Second)
		w.waits(plan.StepCheck, "placement groups")
		w.tick(15 * time.Second)
		w.wantText(w.roll().Halted, "the step check has not finished within 60 s: Ceph has")
	})
	inWorld(t, "a pause is bounded", func(w *world) {
		w.start(reboot)
		w.Has.Maintenance.On = true
		w.halts("within 5 min: maintenance mode is on")
		w.resume(false)
		w.waits(plan.StepCheck, "maintenance")
	})
	inWorld(t, "command", func(w *world) {
		w.result = nil
		w.start(update)
		w.halts("the step command has not finished within 2 min")
		if strings.HasSuffix(w.roll().Halted, ": ") {
			w.t.Error("the reason is empty")
		}
	})
	inWorld(t, "reboot", func(w *world) {
		w.staysInBoot = true
		w.start(reboot)
		w.halts("the step reboot has not finished within 5 min: the node is not back")
		w.staysInBoot = false
		w.run(time.Minute)
		w.wantLog("noout a, drain a, reboot a")
	})
}

func TestStepWaitsForWhatItChanges(t *testing.T) {
	for _, c := range []struct {
		step plan.Step
		call string
	}{
		{plan.StepFlag, "noout"},
		{plan.StepMoveVMs, opennebula.MethodMoveVMs},
		{plan.StepDrain, "drain"},
		{plan.StepWait, "health"},
		{plan.StepUndrain, "undrain"},
		{plan.StepUndrain, "noout"},
		{plan.StepUndrain, "health"},
		{plan.StepUndrain, opennebula.MethodReturnHost},
	} {
		inWorld(t, fmt.Sprint(c), func(w *world) {
			w.start(reboot)
			w.reach("a", c.step)
			w.Fails[c.call] = true
			w.waits(c.step, c.call+" fails")
			w.Fails[c.call] = false
			w.ends("complete")
		})
	}
}

func TestRecovery(t *testing.T) {
	for _, hasManager := range []bool{true, false} {
		inWorld(t, fmt.Sprint("manager ", hasManager), func(w *world) {
			w.Health.Manager = hasManager
			w.start(reboot)
			w.reach("a", plan.StepUndrain)
			if took := w.roll().Took["a"][plan.StepWait]; (took >= cephLag.Seconds()) != hasManager {
				w.t.Errorf("the step has taken %v s", took)
			}
		})
	}
	inWorld(t, "the real cause is shown", func(w *world) {
		w.Health.Manager = true
		w.start(reboot)
		w.reach("a", plan.StepWait)
		w.Health.OSDsDown = []string{"a"}
		w.tick(time.Second)
		w.wantText(w.roll().Waits, "osd.a is down")
	})
}

func TestFailuresHaltAtOnce(t *testing.T) {
	for reason, test := range map[string]func(*world){
		"no space": func(w *world) {
			w.result.Failure = "no space"
			w.start(update)
		},
		"failed to reboot the node: systemctl fails": func(w *world) {
			w.Fails["reboot"] = true
			w.start(reboot)
		},
		"the node rebooted while the command was running": func(w *world) {
			w.start(update)
			w.begun()
			w.Boot("a")
		},
		"c is not a member any more": func(w *world) {
			w.start(update)
			w.reach("c", plan.StepMoveVMs)
			w.removeNode("c")
		},
	} {
		inWorld(t, reason, func(w *world) {
			test(w)
			w.run(15 * time.Second)
			if r := w.roll(); r.Halted != reason || r.PausedSince != 0 {
				w.t.Errorf("halted: %q", r.Halted)
			}
			if count(w.Events, func(e string) bool { return strings.HasPrefix(e, core.RollHalted) }) != 1 {
				w.t.Error("the halt is not reported once")
			}
		})
	}
}

func TestUnplannedBoots(t *testing.T) {
	inWorld(t, "before the command", func(w *world) {
		w.start(update)
		w.reach("a", plan.StepCommand)
		w.Boot("a")
		w.ends("complete")
		w.wantCount("run a", 1)
	})
	inWorld(t, "after the command", func(w *world) {
		w.result.RebootRequired = true
		w.start(update)
		w.begun()
		w.poll((*Controller).takeTurn)
		w.Boot("a")
		w.ends("complete")
		w.wantCount("reboot a", 0)
	})
}

func TestRemovedNodeIsLeftOut(t *testing.T) {
	inWorld(t, "c", func(w *world) {
		w.start(reboot)
		w.reach("a", plan.StepUndrain)
		w.removeNode("c")
		p := w.on("a").newPoll(&w.Has)
		p.finishNode()
		if p.roll.Node != "b" || len(p.roll.Left) != 0 {
			w.t.Errorf("next is %s, and then %v", p.roll.Node, p.roll.Left)
		}
	})
}

func TestLossIsMutedDuringTheTurn(t *testing.T) {
	for name, end := range map[string]func(*world){
		"next node": func(w *world) { w.Boot("a"); w.reach("c", plan.StepCheck) },
		"halt":      func(w *world) { w.halts("not back") },
		"stop":      func(w *world) { w.stop(); w.ends("stopped") },
	} {
		inWorld(t, name, func(w *world) {
			w.staysInBoot = true
			w.start(reboot)
			w.begun()
			w.run(time.Minute)
			if !w.isMuted("a") {
				w.t.Error("the loss is not muted")
			}
			end(w)
			if w.isMuted("a") {
				w.t.Error("the loss is still muted")
			}
		})
	}
}

func TestOnlyTheLeaderPollsAndOnlyChangesAreCommitted(t *testing.T) {
	inWorld(t, "follower", func(w *world) {
		w.start(reboot)
		w.noDaemon = "a"
		w.waits(plan.StepCheck, "")
	})
	inWorld(t, "unchanged", func(w *world) {
		w.start(reboot)
		w.Fails["health"] = true
		w.tick(time.Second)
		before := w.Has.TablesVersion
		w.waits(plan.StepCheck, "health")
		if w.Has.TablesVersion != before {
			w.t.Error("the same row was committed again")
		}
	})
}

func TestLateResultIsDropped(t *testing.T) {
	for name, change := range map[string]func(*plan.Roll){
		"another try":  func(r *plan.Roll) { r.Try++ },
		"another step": func(r *plan.Roll) { r.Step = plan.StepReboot },
		"another node": func(r *plan.Roll) { r.Node = "c" },
	} {
		inWorld(t, name, func(w *world) {
			w.start(update)
			w.begun()
			begun := w.roll()
			now := w.roll()
			change(&now)
			w.commit(plan.RollTable.Put(&w.Has, plan.Key, now))
			w.on("a").report(w.t.Context(), begun, &plan.Result{})
			if w.roll().Result != nil {
				w.t.Error("the result was stored")
			}
		})
	}
}

// Rows need no level, and a roll may upgrade keepone. So a leader can find a step of a later version.
func TestStepOfALaterVersionIsNotSkipped(t *testing.T) {
	inWorld(t, "firmware", func(w *world) {
		w.start(reboot)
		w.reach("a", plan.StepReboot)
		row, err := plan.RollTable.Put(&w.Has, plan.Key, w.roll())
		row.Value = strings.Replace(row.Value, `"Step":"reboot"`, `"Step":"firmware","Flashed":true`, 1)
		w.commit(row, err)
		w.waits("firmware", "")
		w.halts(`does not know the step "firmware"`)
		w.resume(false)
		w.waits("firmware", "")
		w.wantLog("noout a, drain a")
		w.wantText(w.Has.Rows(row.Table)[plan.Key].Value, `"Flashed":true`)
		w.stop()
		w.ends("a stays drained")
	})
}
