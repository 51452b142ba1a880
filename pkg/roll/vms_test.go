package roll

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/plantest"
)

var (
	pinned     = plantest.VM{Node: "a", Unmovable: "it has a PCI device"}
	rebootStop = with(reboot, plan.UnmovableStop)
)

func (w *world) dryRun(ask plan.StartRoll) *plan.Forecast {
	w.t.Helper()
	ask.DryRun = true
	r, err := w.request(ask)
	if err != nil || w.roll().ID != "" {
		w.t.Fatalf("the dry run has failed, or has started a roll: %v", err)
	}
	return r.Forecast
}

func TestForecast(t *testing.T) {
	for name, c := range map[string]struct {
		prepare      func(*world)
		refuse, stop plan.VMAction // with these policies
		reason       string
	}{
		"movable":   {func(w *world) { w.addVM(plantest.VM{Node: "c"}) }, "", "", ""},
		"unmovable": {func(w *world) { w.addVM(pinned) }, plan.VMBlocks, plan.VMStop, "PCI"},
		"locked":    {func(w *world) { w.addVM(pinned).Locked = true }, plan.VMBlocks, plan.VMBlocks, "PCI"},
		"local":     {func(w *world) { w.addVM(plantest.VM{Node: "b", Local: true}) }, plan.VMCopy, plan.VMCopy, "only on b"},
		"unlisted":  {func(w *world) { w.addVM(plantest.VM{Node: "b", Unlisted: true}) }, plan.VMBlocks, plan.VMBlocks, "reconcile"},
		"foreign":   {func(w *world) { w.Foreign["c"] = []string{"firewall"} }, plan.VMBlocks, plan.VMEnds, "does not manage"},
		"stopped front-end": {
			func(w *world) {
				w.addVM(plantest.VM{Node: "c"})
				w.StopFrontEnd()
			}, plan.VMBlocks, plan.VMBlocks, "keepone service start one",
		},
	} {
		for policy, want := range map[plan.UnmovablePolicy]plan.VMAction{"": c.refuse, plan.UnmovableWait: c.refuse, plan.UnmovableStop: c.stop} {
			inWorld(t, name+"/"+string(policy), func(w *world) {
				c.prepare(w)
				f := w.dryRun(with(reboot, policy))
				var got plan.VMForecast
				if len(f.VMs) > 0 {
					got = f.VMs[0]
				}
				if got.Action != want || !strings.Contains(got.Reason, c.reason) || len(f.VMs) > 1 || len(f.Notes) > 0 {
					w.t.Errorf("%+v", f)
				}
				switch {
				case want != plan.VMBlocks || policy == plan.UnmovableWait:
					w.start(with(reboot, policy))
				case policy == plan.UnmovableStop:
					w.refuses(with(reboot, policy), "can't shut it down either")
				default:
					w.refuses(reboot, "because the VM "+got.Name+" can't leave "+got.Node+": "+got.Reason+". `--unmovable stop`")
				}
				if w.roll().Forecast != nil {
					w.t.Error("the forecast was stored")
				}
			})
		}
	}
	inWorld(t, "several", func(w *world) {
		w.addVM(pinned)
		w.addVM(pinned).Node = "b"
		w.refuses(reboot, "2 VMs can't leave their nodes, such as vm0 on a")
	})
	inWorld(t, "no libvirt", func(w *world) {
		w.Fails[opennebula.MethodDomains] = true
		w.refuses(with(reboot, plan.UnmovableWait), "a may run VMs")
	})
	inWorld(t, "no prediction", func(w *world) {
		w.addVM(plantest.VM{Node: "c"})
		w.Fails[opennebula.MethodPredictMigration] = true
		if f := w.dryRun(with(reboot, plan.UnmovableWait)); f.Refusal != "" || len(f.Notes) != 1 || len(f.VMs) > 0 {
			w.t.Errorf("%+v", f)
		}
		w.refuses(reboot, "not known which VMs")
	})
}

func TestNoVMEndsUnasked(t *testing.T) {
	for reason, cause := range map[string]func(*world){
		"1 is left, vm0":               func(w *world) { w.addVM(plantest.VM{Node: "a", Slow: true}) },
		"vm0: the migration fails":     func(w *world) { w.addVM(plantest.VM{Node: "a", Stuck: "the migration fails", State: "UNKNOWN"}) },
		"OpenNebula does not list it":  func(w *world) { w.addVM(plantest.VM{Node: "a", Unlisted: true}) },
		"its libvirt does not respond": func(w *world) { w.Fails[opennebula.MethodDomains] = true },
		"opennebula-guests fails":      func(w *world) { w.Fails[opennebula.MethodMoveVMs] = true },
		"one-0: the front-end is stopped": func(w *world) {
			w.addVM(plantest.VM{Node: "a"})
			w.StopFrontEnd()
		},
	} {
		for _, policy := range []plan.UnmovablePolicy{plan.UnmovableWait, plan.UnmovableStop} {
			inWorld(t, reason+"/"+string(policy), func(w *world) {
				w.start(with(reboot, policy))
				cause(w)
				if policy == plan.UnmovableStop && !w.Has.Services["one"].Stopped {
					w.addVM(pinned) // it must not be shut down in vain
				}
				w.halts(reason)
				w.wantCount("reboot", 0)
				w.wantCount("poweroff", 0)
			})
		}
	}
	inWorld(t, "only the policy stop shuts a VM down", func(w *world) {
		vm := w.addVM(pinned)
		w.start(with(reboot, plan.UnmovableWait))
		w.halts("1 is left")
		vm.Off = true
		w.resume(false)
		w.ends("complete")
		w.wantCount("resume", 0)
	})
	inWorld(t, "a VM arrives during the drain", func(w *world) {
		w.start(reboot)
		w.reach("a", plan.StepDrain)
		w.addVM(plantest.VM{Node: "a"})
		w.ends("complete")
	})
}

func TestUnmovableVMsAreStoppedAndStarted(t *testing.T) {
	const turn = "noout a, migrate vm1, drain a, poweroff vm0, reboot a, undrain a, unset a, resume vm0"
	inWorld(t, "in order", func(w *world) {
		w.addVM(pinned)
		w.addVM(plantest.VM{Node: "a"})
		w.addVM(pinned).Off = true
		w.Foreign["a"] = []string{"firewall"}
		w.start(rebootStop)
		w.until("recorded", func(r plan.Roll) bool { return len(r.StoppedVMs) > 0 })
		w.wantCount("poweroff", 0)
		w.wantText(w.Events[1], "a has VMs that can't migrate: the roll shuts down vm0")
		w.reach("c", plan.StepCheck)
		w.wantLog(turn)
		w.ends("complete")
		if _, ran := w.roll().Took["c"][plan.StepStartVMs]; ran || len(w.Events) != 5 {
			w.t.Error("a node without such VMs has started some")
		}
	})
	inWorld(t, "not without the record", func(w *world) {
		w.addVM(pinned)
		w.start(rebootStop)
		w.reach("a", plan.StepStopVMs)
		w.Fails["commit"] = true
		w.run(time.Minute)
		w.wantCount("poweroff", 0)
	})
	inWorld(t, "a migration that fails", func(w *world) {
		w.addVM(plantest.VM{Node: "a", Stuck: "no host"})
		w.addVM(plantest.VM{Node: "a"})
		w.start(rebootStop)
		w.run(2 * time.Minute)
		w.waits(plan.StepMoveVMs, "vm0: no host")
		w.reach("c", plan.StepCheck)
		w.wantLog(turn)
	})
	inWorld(t, "a second VM arrives", func(w *world) {
		first := w.addVM(pinned)
		first.Deaf = true
		w.start(rebootStop)
		w.reach("a", plan.StepStopVMs)
		w.waits(plan.StepStopVMs, "`onevm poweroff --hard 0`")
		first.Unmovable = "" // there is room now, but its shutdown is on its way
		w.addVM(pinned)
		w.waits(plan.StepStopVMs, "VM 0")
		first.Off = true
		w.reach("c", plan.StepCheck)
		w.wantText(w.Logged(), "drain a, poweroff vm1, reboot a, undrain a, unset a, resume vm0, resume vm1")
	})
	inWorld(t, "OpenNebula is ahead of libvirt", func(w *world) {
		vm := w.addVM(pinned)
		w.start(rebootStop)
		w.until("off", func(plan.Roll) bool { return vm.Off })
		vm.Lingers = true
		w.waits(plan.StepStopVMs, "one-0")
	})
	inWorld(t, "an unlisted VM appears", func(w *world) {
		vm := w.addVM(pinned)
		w.start(rebootStop)
		w.until("off", func(plan.Roll) bool { return vm.Off })
		w.addVM(plantest.VM{Node: "a", Unlisted: true})
		w.waits(plan.StepStopVMs, "one-1")
	})
	for reason, c := range map[string]struct {
		step   plan.Step
		change func(*world, *plantest.VM)
	}{
		"can neither migrate nor be shut down": {plan.StepMoveVMs, func(_ *world, vm *plantest.VM) { vm.Locked = true }},
		"predict-migration fails":              {plan.StepMoveVMs, func(w *world, _ *plantest.VM) { w.Fails[opennebula.MethodPredictMigration] = true }},
		"1 is left, vm1":                       {plan.StepStopVMs, func(w *world, _ *plantest.VM) { w.addVM(plantest.VM{Node: "a", Slow: true}) }},
		"an operation on vm0":                  {plan.StepStopVMs, func(_ *world, vm *plantest.VM) { vm.State = "BACKUP" }},
		"but libvirt does not":                 {plan.StepStopVMs, func(_ *world, vm *plantest.VM) { vm.Phantom = true }},
		"switch-guests fails":                  {plan.StepStopVMs, func(w *world, _ *plantest.VM) { w.Fails[opennebula.MethodSwitchVMs] = true }},
		"guests fails":                         {plan.StepStartVMs, func(w *world, _ *plantest.VM) { w.Fails[opennebula.MethodSwitchVMs] = true }},
		"`onevm show 0`":                       {plan.StepStartVMs, func(_ *world, vm *plantest.VM) { vm.Broken = true }},
		"a is not online":                      {plan.StepStartVMs, func(w *world, _ *plantest.VM) { w.SetState("a", core.NodeDown) }},
		"the whole cluster": {plan.StepStartVMs, func(w *world, _ *plantest.VM) {
			w.commit(plan.PowerTable.Put(&w.Has, plan.Key, plan.Power{Order: &plan.Shutdown{}}))
		}},
	} {
		inWorld(t, reason, func(w *world) {
			vm := w.addVM(pinned)
			w.start(rebootStop)
			w.reach("a", c.step)
			wasOff := vm.Off
			c.change(w, vm)
			w.waits(c.step, reason)
			if vm.Off != wasOff || (wasOff && len(w.roll().StoppedIDs()) != 1) {
				w.t.Error("the VM was switched or forgotten")
			}
		})
	}
	inWorld(t, "each starts once", func(w *world) {
		good, broken := w.addVM(pinned), w.addVM(pinned)
		broken.Broken = true
		w.start(rebootStop)
		w.reach("a", plan.StepStartVMs)
		w.waits(plan.StepStartVMs, "VM 1")
		good.Off = true // by its user
		w.halts("VM 1")
		w.resume(false)
		w.halts("VM 1")
		w.resume(true)
		w.wantText(w.Events[len(w.Events)-1], "without a start of VM 1")
		w.ends("complete")
		w.wantCount("resume", 1)
	})
	inWorld(t, "a halt keeps them", func(w *world) {
		w.addVM(pinned)
		w.result.Failure = "7"
		w.start(with(update, plan.UnmovableStop))
		w.halts("7")
		w.wantText(w.roll().Progress(), "It starts VM 0 again")
		w.result = &plan.Result{}
		w.resume(true)
		w.ends("complete")
		w.wantText(w.Logged(), "drain a, poweroff vm0, run a, run a, undrain a, unset a, resume vm0, noout c")
	})
}

func TestStopStartsTheVMsAgain(t *testing.T) {
	wantOn := func(w *world, want bool) {
		w.t.Helper()
		w.ends("stopped")
		if r := w.roll(); w.VMs[0].Off == want || strings.Contains(r.Ended, "starts VM 0 as soon as it can") == want {
			w.t.Errorf("off: %t. %s", w.VMs[0].Off, r.Ended)
		}
		row, handedOver := opennebula.StoppedVMs.Get(&w.Has, "one")
		if handedOver == want || (handedOver && (!row.Value.IsDue() || len(row.Value.ByOpenNebula) != 1 || row.Value.Doubtful != nil)) {
			w.t.Errorf("handed over: %+v", row.Value)
		}
	}
	for _, step := range []plan.Step{plan.StepReboot, plan.StepWait, plan.StepStartVMs} {
		inWorld(t, string(step), func(w *world) {
			w.addVM(pinned)
			w.start(rebootStop)
			w.reach("a", step)
			w.stop()
			wantOn(w, true)
			if drained := strings.Contains(w.roll().Ended, "stays drained"); drained != (step == plan.StepWait) {
				w.t.Error(w.roll().Ended)
			}
			w.wantCount("reboot", map[plan.Step]int{plan.StepWait: 1, plan.StepStartVMs: 1}[step])
		})
	}
	inWorld(t, "after the reboot", func(w *world) {
		w.addVM(pinned)
		w.staysInBoot = true
		w.start(rebootStop)
		w.begun()
		w.stop()
		w.run(4 * time.Minute)
		w.waits(plan.StepReboot, "can start when")
		w.Boot("a")
		wantOn(w, true)
	})
	inWorld(t, "after the command", func(w *world) {
		w.addVM(pinned)
		w.result = nil
		w.start(with(update, plan.UnmovableStop))
		w.begun()
		w.stop()
		w.waits(plan.StepCommand, "can start when")
		w.result = &plan.Result{RebootRequired: true}
		wantOn(w, true)
		w.wantCount("reboot", 0)
	})
	for _, halted := range []bool{false, true} {
		inWorld(t, fmt.Sprint("the node does not return, halted ", halted), func(w *world) {
			w.addVM(pinned)
			w.staysInBoot = true
			w.start(rebootStop)
			w.begun()
			if halted {
				w.halts("not back")
			}
			w.stop()
			w.run(2 * time.Minute)
			if w.roll().Active() == halted {
				w.t.Errorf("after two minutes: %s", w.roll().Progress())
			}
			wantOn(w, false)
		})
	}
	inWorld(t, "the start fails", func(w *world) {
		w.addVM(pinned).Broken = true
		w.start(rebootStop)
		w.reach("a", plan.StepWait)
		w.stop()
		wantOn(w, false)
	})
}

func TestVMsAreHandedOver(t *testing.T) {
	rollBack := func(w *world) { w.ChangeFrontEnd(func(s *core.Service) { s.TurnedBack.At = w.At }) }
	for name, c := range map[string]struct {
		before, after func(*world)
		doubtful      string
	}{
		"rolled back before the shutdown": {before: rollBack},
		"rolled back since":               {after: rollBack, doubtful: "[0 7]"},
	} {
		inWorld(t, name, func(w *world) {
			w.addVM(pinned)
			if c.before != nil {
				c.before(w)
			}
			w.start(rebootStop)
			w.reach("a", plan.StepStartVMs)
			if c.after == nil {
				w.ends("complete")
				w.wantCount("resume", 1)
				return
			}
			c.after(w)
			w.commit(opennebula.StoppedVMs.Put(&w.Has, "one", opennebula.Stopped{VMs: []int{7}})) // held back on battery
			w.ends("complete")
			w.wantCount("resume", 0)
			w.wantText(w.Events[2], "does not start VM 0")
			if row := opennebula.StoppedOf(&w.Has, "one"); fmt.Sprint(row.Doubtful) != c.doubtful || row.IsDue() {
				w.t.Errorf("%+v", row)
			}
		})
	}
	inWorld(t, "beside VMs that are not doubtful", func(w *world) {
		w.commit(opennebula.StoppedVMs.Put(&w.Has, "one", opennebula.Stopped{VMs: []int{7}}))
		p := w.on("a").newPoll(&w.Has)
		p.roll.StoppedVMs = map[core.ServiceName][]int{"one": {0}}
		if row := p.withStoppedVMs("one"); fmt.Sprint(row.VMs, row.Doubtful) != "[0 7] []" {
			w.t.Errorf("%+v", row)
		}
	})
	for name, prepare := range map[string]func(*world){"stop": (*world).stop, "rollback": rollBack} {
		inWorld(t, "not forgotten without a commit/"+name, func(w *world) {
			w.addVM(pinned).Broken = true
			w.start(rebootStop)
			w.reach("a", plan.StepStartVMs)
			prepare(w)
			w.Fails["commit"] = true
			w.Pass(time.Hour)
			p := w.on("a").newPoll(&w.Has)
			if name == "stop" {
				p.windUp(w.t.Context())
			} else {
				p.startVMs(w.t.Context())
			}
			if !p.roll.Active() || !p.hasStoppedVMs() {
				w.t.Error(p.roll.Progress())
			}
		})
	}
}
