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
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

func TestBadRequests(t *testing.T) {
	for reason, change := range map[string]func(*plan.StartRoll){
		"needs --reboot":         func(r *plan.StartRoll) { r.Command = nil },
		"longer than 4096 bytes": func(r *plan.StartRoll) { r.Command = []string{strings.Repeat("x", maxCommand+1)} },
		"between 1 s":            func(r *plan.StartRoll) { r.WaitLimit = 0 },
		"and 24 h":               func(r *plan.StartRoll) { r.CommandLimit = 25 * time.Hour },
		"unknown value":          func(r *plan.StartRoll) { r.Unmovable = "kill" },
	} {
		inWorld(t, reason, func(w *world) {
			ask := update
			change(&ask)
			w.refuses(ask, reason)
		})
	}
	inWorld(t, "second roll", func(w *world) {
		w.start(reboot)
		dry := update
		dry.DryRun = true
		w.refuses(dry, "has not finished")
	})
	inWorld(t, "no roll", func(w *world) {
		if _, err := w.on("a").stopRoll(w.t.Context(), operator, struct{}{}, nil); err == nil || !strings.Contains(err.Error(), errNoRoll.Error()) {
			w.t.Error(err)
		}
	})
}

func TestChangesWhileARollIsPlanned(t *testing.T) {
	for reason, change := range map[string]func(*world){
		"has not finished":   func(w *world) { w.commit(plan.RollTable.Put(&w.Has, plan.Key, plan.Roll{ID: "other"})) },
		"c is shutting down": func(w *world) { w.announceShutdown("c") },
	} {
		inWorld(t, reason, func(w *world) {
			w.CephCost = func(away []string) string {
				if away[0] == "b" { // the last one
					change(w)
				}
				return ""
			}
			_, err := w.request(reboot)
			w.wantText(fmt.Sprint(err), reason)
		})
	}
}

func TestOnlyTheNodesGetTheArgumentsOfTheCommand(t *testing.T) {
	inWorld(t, "quoted", func(w *world) {
		ask := update
		ask.Command = []string{"sh", "-c", "login -pPassw0rd"}
		w.start(ask)
		w.ends("complete")
		w.wantText(w.Events[0], "`sh (hidden)`")
		w.wantText(w.Events[3], "`sh (hidden)`")
		state := w.State()
		c := w.on(w.roll().Node)
		c.Handle()
		if public := fmt.Sprint(c.Public(state)); strings.Contains(public, "Passw0rd") {
			w.t.Errorf("a reader gets %s", public)
		}
		if stored := plan.CurrentRoll(&state).Command; !slices.Equal(stored, ask.Command) {
			w.t.Errorf("the nodes run %q", stored)
		}
	})
	inWorld(t, "longest", func(w *world) {
		ask := update
		ask.Command = []string{strings.Repeat("<", maxCommand/2)}
		w.refuses(ask, "special characters")
		ask.Command[0] = ask.Command[0][1:]
		w.start(ask)
		w.ends("… on 3 nodes")
	})
}

func TestRequestWaitsForReports(t *testing.T) {
	for name, late := range map[string]func(*world, *api.Facts){
		"report":   func(_ *world, f *api.Facts) { f.View.Nodes["c"] = core.NodeView{Live: core.LiveOnline} },
		"election": func(_ *world, f *api.Facts) { f.Quorum = false },
		"suspect":  func(w *world, _ *api.Facts) { w.SetState("c", core.NodeSuspect) },
	} {
		inWorld(t, name, func(w *world) {
			began := time.Now()
			w.ChangeFacts = func(f *api.Facts) {
				w.SetState("c", core.NodeOnline)
				if time.Since(began) < 10*time.Second {
					late(w, f)
				}
			}
			w.start(reboot)
			if took := time.Since(began); took > 12*time.Second {
				w.t.Errorf("the request has taken %s", took)
			}
		})
	}
	for _, state := range []core.NodeState{core.NodeDown, core.NodeFenced} {
		inWorld(t, string(state), func(w *world) {
			began := time.Now()
			w.SetState("c", state)
			w.refuses(reboot, "c is not online")
			if took := time.Since(began); took > 0 {
				w.t.Errorf("the refusal has taken %s", took)
			}
		})
	}
}

func TestNodeThatShutsDownCountsAsAway(t *testing.T) {
	needed := func(w *world) string {
		return w.on("a").WhyNeeded(w.t.Context(), &w.Has, w.Facts(w.t.Context()).View, []core.NodeName{"c"})
	}
	inWorld(t, "after a stopped roll", func(w *world) {
		w.staysInBoot = true
		w.start(reboot)
		w.begun()
		w.stop()
		w.ends("stopped")
		w.refuses(reboot, "a is shutting down")
		w.wantText(needed(w), "no quorum")
		w.Boot("a")
		w.start(reboot)
	})
	inWorld(t, "the node has not obeyed", func(w *world) {
		w.staysInBoot = true
		w.start(reboot)
		w.begun()
		w.Pass(16 * time.Minute)
		if reason := needed(w); reason != "" {
			w.t.Error(reason)
		}
	})
	inWorld(t, "a command is no shutdown", func(w *world) {
		w.start(update)
		w.begun()
		if leaving := step.ShuttingDown(&w.Has, w.At); leaving != nil {
			w.t.Error(leaving)
		}
	})
	inWorld(t, "for Ceph", func(w *world) {
		w.announceShutdown("a")
		w.CephCost = func(away []string) string { return strings.Join(away, "+") }
		w.ChangeFacts = func(f *api.Facts) { f.View.Voters = []core.NodeName{"b"} }
		w.wantText(needed(w), "a+c")
	})
}

func TestResume(t *testing.T) {
	both := update
	both.Reboot = true
	// haltAt lets a step time out, while the cluster is in maintenance mode.
	haltAt := func(w *world, step plan.Step) {
		w.reach("a", step)
		w.Has.Maintenance.On = true
		w.halts("maintenance")
		w.Has.Maintenance.On = false
	}
	haltWithResult := func(w *world) {
		w.begun()
		w.poll((*Controller).takeTurn)
		r := w.roll()
		r.Halted = "by the test"
		w.commit(plan.RollTable.Put(&w.Has, plan.Key, r))
	}
	for name, c := range map[string]struct {
		ask  plan.StartRoll
		halt func(*world)
		log  string // of a from the resumption to its undrain. Meanwhile it has got a VM
	}{
		"check":       {update, func(w *world) { haltAt(w, plan.StepCheck) }, "noout a, migrate vm0, drain a, run a, "},
		"drain":       {with(update, plan.UnmovableStop), func(w *world) { haltAt(w, plan.StepDrain) }, "migrate vm0, drain a, run a, "},
		"command":     {update, func(w *world) { haltAt(w, plan.StepCommand) }, "migrate vm0, run a, "},
		"reboot":      {both, func(w *world) { haltAt(w, plan.StepReboot) }, "migrate vm0, reboot a, "},
		"rebooted":    {both, func(w *world) { haltAt(w, plan.StepReboot); w.Boot("a") }, ""},
		"undrained":   {reboot, func(w *world) { haltAt(w, plan.StepReboot); w.SetStandby("a", false) }, "migrate vm0, drain a, reboot a, "},
		"succeeded":   {update, haltWithResult, ""},
		"with reboot": {both, haltWithResult, "migrate vm0, reboot a, "},
		"required":    {update, func(w *world) { w.result.RebootRequired = true; haltWithResult(w) }, "migrate vm0, reboot a, "},
		"by hand":     {both, func(w *world) { haltWithResult(w); w.Boot("a") }, ""},
		"failed":      {update, func(w *world) { w.result.Failure = "7"; w.halts("7") }, "migrate vm0, run a, "},
		"interrupted": {update, func(w *world) { w.begun(); w.Boot("a"); w.halts("rebooted") }, "migrate vm0, run a, "},
		"still runs":  {update, func(w *world) { w.result = nil; w.halts("within") }, ""},
		"no reboot":   {reboot, func(w *world) { w.Fails["reboot"] = true; w.halts("systemctl") }, "migrate vm0, reboot a, "},
		"not obeyed, and undrained": {
			reboot, func(w *world) {
				w.staysInBoot = true
				w.halts("not back")
				w.SetStandby("a", false)
			}, "migrate vm0, drain a, reboot a, ",
		},
	} {
		inWorld(t, name, func(w *world) {
			w.start(c.ask)
			c.halt(w)
			w.addVM(plantest.VM{Node: "a"})
			w.Log, w.result, w.staysInBoot, w.Fails["reboot"] = nil, &plan.Result{}, false, false
			w.resume(false)
			w.reach("c", plan.StepCheck)
			w.wantLog(c.log + "undrain a, unset a")
			w.ends("complete")
			w.wantCount("run c", len(c.ask.Command))
		})
	}
	inWorld(t, "a node that is not back reboots once", func(w *world) {
		w.staysInBoot = true
		w.start(reboot)
		w.halts("not back")
		w.resume(false)
		w.waits(plan.StepReboot, "not back")
	})
	inWorld(t, "not halted", func(w *world) {
		w.start(reboot)
		w.reach("a", plan.StepReboot)
		w.resume(false)
		if len(w.Events) != 1 || w.roll().Step != plan.StepReboot {
			w.t.Error("a roll that runs was changed")
		}
	})
	inWorld(t, "accept", func(w *world) {
		w.Health.Manager = true
		w.start(reboot)
		w.Health.Manager = false
		w.halts("no manager")
		w.resume(false)
		w.halts("no manager")
		w.Fails["health"] = true
		if _, err := w.on("a").resumeRoll(w.t.Context(), operator, plan.ResumeRoll{Accept: true}, nil); err == nil {
			w.t.Error("a state that is not known was accepted")
		}
		w.Fails["health"] = false
		w.resume(true)
		w.ends("complete")
	})
}

// drainedBefore makes it as if an operator had drained a before the roll, which has just started.
func (w *world) drainedBefore() {
	w.SetStandby("a", true)
	r := w.roll()
	r.Before.Candidates = nil
	w.commit(plan.RollTable.Put(&w.Has, plan.Key, r))
}

func TestStop(t *testing.T) {
	const stopped, drained = "the roll was stopped by root on a after 0 of 3 nodes", ". a stays drained until `keepone undrain a`"
	both := update
	both.Reboot = true
	at := func(step plan.Step) func(*world) { return func(w *world) { w.reach("a", step) } }
	failing := func(call string) func(*world) {
		return func(w *world) {
			w.reach("a", plan.StepReboot)
			w.Fails[call] = true
		}
	}
	resumed := func(w *world) {
		w.halts("")
		w.resume(false)
	}
	for name, c := range map[string]struct {
		ask         plan.StartRoll
		prepare     func(*world)
		log, ending string
	}{
		"check":          {reboot, func(w *world) { w.Fails[opennebula.MethodReturnHost] = true }, "", ""},
		"before reboot":  {reboot, at(plan.StepReboot), "undrain a, unset a", ""},
		"before command": {update, at(plan.StepCommand), "undrain a, unset a", ""},
		"command":        {update, (*world).begun, "unset a", drained},
		"after command":  {both, at(plan.StepReboot), "unset a", drained},
		"reboot":         {reboot, func(w *world) { w.staysInBoot = true; w.begun() }, "reboot a, unset a", drained},
		"wait":           {reboot, at(plan.StepWait), "unset a", drained},
		"undrain":        {reboot, at(plan.StepUndrain), "undrain a, unset a", ""},
		"failed command": {update, func(w *world) { w.result.Failure = "7"; resumed(w) }, "unset a", drained},
		"failed reboot":  {reboot, func(w *world) { w.Fails["reboot"] = true; resumed(w); w.reach("a", plan.StepReboot) }, "unset a", drained},
		"resumed before reboot": {
			both, func(w *world) {
				w.reach("a", plan.StepReboot)
				w.Has.Maintenance.On = true
				resumed(w)
			}, "unset a", drained,
		},
		"resumed twice": {
			update, func(w *world) {
				w.result.Failure = "7"
				resumed(w)
				w.reach("a", plan.StepCommand)
				w.Has.Maintenance.On = true
				resumed(w)
			}, "unset a", drained,
		},
		"resumed before command": {
			update, func(w *world) {
				w.reach("a", plan.StepCommand)
				w.Has.Maintenance.On = true
				resumed(w)
			}, "undrain a, unset a", "",
		},
		"drained by an operator": {reboot, func(w *world) { w.drainedBefore(); w.reach("a", plan.StepReboot) }, "unset a", ""},
		"undrained by hand":      {update, func(w *world) { w.begun(); w.SetStandby("a", false) }, "unset a", ""},
		"no undrain":             {reboot, failing("undrain"), "", drained + ". Run `ceph osd unset-group noout osd.a`, because keepone could not: undrain fails"},
		"no host":                {reboot, failing(opennebula.MethodReturnHost), "undrain a, unset a", ". If `onehost list` shows a as disabled, run `keepone undrain a`"},
	} {
		inWorld(t, name, func(w *world) {
			w.start(c.ask)
			c.prepare(w)
			w.Log = nil
			w.stop()
			w.stop()
			w.ends("")
			w.wantLog(c.log)
			if r := w.roll(); r.Ended != stopped+c.ending || r.Halted != "" {
				w.t.Errorf("\n got %s\nwant %s", r.Ended, stopped+c.ending)
			}
			if count(w.Events, func(e string) bool { return strings.Contains(e, "being stopped") }) != 1 {
				w.t.Error("the stop is not reported once")
			}
		})
	}
	inWorld(t, "tries again", func(w *world) {
		w.start(reboot)
		failing("undrain")(w)
		w.stop()
		w.waits(plan.StepReboot, "undrain fails")
		w.Fails["undrain"] = false
		w.ends("stopped")
		w.wantLog("noout a, drain a, undrain a, unset a")
	})
	inWorld(t, "the next node is untouched", func(w *world) {
		w.result.Failure = "7"
		w.start(update)
		resumed(w)
		w.result = &plan.Result{}
		w.reach("c", plan.StepCommand)
		w.stop()
		w.ends("after 1 of 3 nodes")
		w.wantCount("undrain c", 1)
	})
}

// strand leaves the front-end with no node but a.
func (w *world) strand() {
	w.SetState("b", core.NodeFenced)
	w.SetStandby("c", true)
	w.Grant("", "")
}

func TestNodeIsGivenBackToAServiceWithoutAnother(t *testing.T) {
	const reason = "no other node can run one, so the roll undrains a"
	inWorld(t, "before the reboot", func(w *world) {
		w.start(reboot)
		w.reach("a", plan.StepReboot)
		w.strand()
		w.waits(plan.StepReboot, "")
		w.Fails["undrain"] = true
		w.run(time.Minute)
		w.Fails["undrain"] = false
		w.run(time.Minute)
		if r := w.roll(); r.Halted != reason || !r.GivesBack || len(w.Events) != 2 {
			w.t.Errorf("halted: %q", r.Halted)
		}
		w.wantLog("noout a, drain a, undrain a")
		w.Grant("a", core.PhaseRunning)
		w.run(time.Minute)
		if w.roll().GivesBack {
			w.t.Error("OpenNebula's host was not returned")
		}
		w.Boot("b")
		w.SetStandby("c", false)
		w.resume(false)
		w.ends("complete")
		w.wantText(w.Logged(), "undrain a, drain a, reboot a, undrain a, unset a")
	})
	inWorld(t, "halted, and the holder is not fenced yet", func(w *world) {
		w.result = nil
		w.start(update)
		w.halts("within")
		w.SetState("b", core.NodeDown)
		w.SetStandby("c", true)
		w.run(time.Minute)
		w.wantText(w.roll().Halted, reason+". Before that: the step command")
		w.wantCount("undrain a", 1)
	})
	inWorld(t, "a stop completes it", func(w *world) {
		w.start(reboot)
		w.reach("a", plan.StepWait)
		w.strand()
		w.halts(reason)
		w.stop()
		w.ends("stopped")
		w.wantCount("undrain a", 1)
	})
	inWorld(t, "after the command", func(w *world) {
		w.result.RebootRequired = true
		w.start(update)
		w.begun()
		w.strand()
		w.halts(reason)
	})
	for name, c := range map[string]struct{ before, after func(*world) }{
		"c can take it":          {after: func(w *world) { w.SetStandby("c", false) }},
		"it runs":                {after: func(w *world) { w.Boot("b"); w.SetStandby("b", true); w.Grant("b", core.PhaseRunning) }},
		"it is stopped":          {after: (*world).StopFrontEnd},
		"a is in use":            {after: func(w *world) { w.SetStandby("a", false) }},
		"a is lost too":          {after: func(w *world) { w.SetState("a", core.NodeDown) }},
		"a is shutting down":     {after: func(w *world) { w.announceShutdown("a") }},
		"drained by an operator": {before: (*world).drainedBefore},
		"the command runs":       {before: (*world).begun},
	} {
		inWorld(t, name, func(w *world) {
			w.result = nil
			w.start(update)
			if c.before != nil {
				c.before(w)
			}
			w.reach("a", plan.StepCommand)
			w.strand()
			if c.after != nil {
				c.after(w)
			}
			w.run(time.Minute)
			if halted := w.roll().Halted; halted != "" {
				w.t.Error(halted)
			}
		})
	}
}
