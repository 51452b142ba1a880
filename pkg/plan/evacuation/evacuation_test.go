package evacuation

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/plantest"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

func TestRollNamesTheStuckVM(t *testing.T) {
	waits, stuck := opennebula.VMLeft{Name: "web"}, opennebula.VMLeft{Name: "db", Reason: "No host has enough memory."}
	for want, left := range map[string][]opennebula.VMLeft{
		"1 is left, web":                                    {waits},
		"2 are left, such as web":                           {waits, waits},
		"2 are left, such as db: No host has enough memory": {waits, stuck},
	} {
		if got := VMsLeftText(left); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestLeave(t *testing.T) {
	vm := func(vms ...plantest.VM) func(*plantest.Cluster) {
		return func(c *plantest.Cluster) {
			for _, one := range vms {
				one.Node = "b"
				c.VMs = append(c.VMs, &one)
			}
		}
	}
	fails := func(call string) func(*plantest.Cluster) { return func(c *plantest.Cluster) { c.Fails[call] = true } }
	for _, test := range []struct {
		step       plan.Step
		prepare    func(*plantest.Cluster)
		log, waits string
	}{
		{plan.StepFlag, vm(), "noout b", ""},
		{plan.StepFlag, fails("noout"), "", "noout fails"},
		{plan.StepMoveVMs, vm(plantest.VM{}), "migrate vm0", ""},
		{plan.StepMoveVMs, vm(plantest.VM{Slow: true}), "", "1 is left, vm0"},
		{plan.StepMoveVMs, vm(plantest.VM{Slow: true, Phantom: true}), "", "1 is left, vm0"},
		{plan.StepMoveVMs, vm(plantest.VM{Unlisted: true}), "", "b still runs the VM one-0: OpenNebula does not list it"},
		{plan.StepMoveVMs, vm(plantest.VM{Unlisted: true}, plantest.VM{Unlisted: true}), "", "b still runs 2 VMs, such as one-0"},
		{plan.StepMoveVMs, func(c *plantest.Cluster) { c.Foreign["b"] = []string{"dns"} }, "", "b still runs the VM dns: OpenNebula does not manage it"},
		{plan.StepMoveVMs, fails(opennebula.MethodMoveVMs), "", "opennebula-guests fails"},
		{plan.StepMoveVMs, fails(opennebula.MethodDomains), "", "b may run VMs"},
		{plan.StepMoveVMs, (*plantest.Cluster).StopFrontEnd, "", ""},
		{plan.StepMoveVMs, func(c *plantest.Cluster) { vm(plantest.VM{})(c); c.StopFrontEnd() }, "", "b still runs the VM one-0: the front-end is stopped"},
		{
			plan.StepMoveVMs, func(c *plantest.Cluster) {
				vm(plantest.VM{})(c)
				c.StopFrontEnd()
				c.Has.Spec.Services[0].Probes = nil
			}, "", "b still runs the VM one-0: no service has an opennebula probe",
		},
		{plan.StepDrain, vm(plantest.VM{}), "drain b, migrate vm0", ""},
		{plan.StepDrain, vm(plantest.VM{Unlisted: true}), "drain b", "b still runs the VM one-0"},
		{plan.StepDrain, fails("drain"), "", "drain fails"},
		{plan.StepDrain, func(c *plantest.Cluster) { c.SetStandby("b", true) }, "", "one on b"},
		{plan.StepDrain, func(c *plantest.Cluster) { c.Grant("a", core.PhaseStarting) }, "drain b", "one on a"},
		{"firmware", vm(), "", "this version of keepone does not know the step"},
	} {
		c := plantest.New(t)
		test.prepare(c)
		state := c.State()
		result := Leave(t.Context(), c.Daemon("a"), &state, plan.Evacuation{Node: "b", Step: test.step, NoOut: []string{"b"}}, "a test")
		if c.Logged() != test.log || !strings.HasPrefix(result.Reason, test.waits) || result.IsDone() != (test.waits == "") {
			t.Errorf("%s has done %q, and waits for %q. Want %q and %q", test.step, c.Logged(), result.Reason, test.log, test.waits)
		}
	}
}

func TestUndoRevertsWhatPrepareHasNoted(t *testing.T) {
	for name, test := range map[string]struct {
		before, after func(*plantest.Cluster)
		log, waits    string
	}{
		"both":       {log: "undrain b, unset b"},
		"drained":    {before: func(c *plantest.Cluster) { c.SetStandby("b", true) }, log: "unset b"},
		"flagged":    {before: func(c *plantest.Cluster) { c.NoOut = []string{"b"} }, log: "undrain b"},
		"removed":    {after: func(c *plantest.Cluster) { delete(c.Has.Nodes, "b") }, log: "unset b"},
		"no undrain": {after: func(c *plantest.Cluster) { c.SetStandby("b", true); c.Fails["undrain"] = true }, waits: "undrain fails"},
		"no Ceph":    {after: func(c *plantest.Cluster) { c.Fails["noout"] = true }, log: "undrain b", waits: "noout fails"},
	} {
		c := plantest.New(t)
		d, a := c.Daemon("a"), plan.Evacuation{Node: "b"}
		if test.before != nil {
			test.before(c)
		}
		if result := Prepare(t.Context(), d, &c.Has, &a); !result.IsDone() {
			t.Fatal(result.Reason)
		}
		if test.after != nil {
			test.after(c)
		}
		for range 2 { // nothing is undone twice
			result := Undo(t.Context(), d, &c.Has, &a, "a test")
			if c.Logged() != test.log || result != step.Unless(test.waits) {
				t.Errorf("%s: it has done %q, and waits for %q", name, c.Logged(), result.Reason)
			}
		}
	}
	c := plantest.New(t)
	c.Fails["health"] = true
	if Prepare(t.Context(), c.Daemon("a"), &c.Has, &plan.Evacuation{Node: "b"}).IsDone() {
		t.Error("it is prepared without knowing its OSDs")
	}
}

func TestReturnHostWaitsForTheFrontEnd(t *testing.T) {
	for _, test := range []struct {
		prepare func(*plantest.Cluster)
		waits   string
	}{
		{func(*plantest.Cluster) {}, ""},
		{(*plantest.Cluster).StopFrontEnd, ""},
		{func(c *plantest.Cluster) { c.Grant("", "") }, "one is not running on any node"},
		{func(c *plantest.Cluster) { c.Grant("a", core.PhaseStarting) }, "one on a: starting"},
		{func(c *plantest.Cluster) { c.Fails[opennebula.MethodReturnHost] = true }, "opennebula-return-host fails"},
		{ // it has never run, so it has disabled no host
			func(c *plantest.Cluster) {
				c.Grant("a", core.PhaseStarting)
				c.ChangeFrontEnd(func(s *core.Service) { s.Epoch = 0 })
			}, "",
		},
	} {
		c := plantest.New(t)
		test.prepare(c)
		if result := ReturnHost(t.Context(), c.Daemon("a"), &c.Has, "b"); result != step.Unless(test.waits) {
			t.Errorf("%+v, want %q", result, test.waits)
		}
	}
}
