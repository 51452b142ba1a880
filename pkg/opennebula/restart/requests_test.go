package restart

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// request is `keepone vm start`. It returns the result, or nil if there is none after a minute.
func (w *world) request(vm *worldVM, host string) *opennebula.StartResult {
	id := slices.Index(w.vms, vm)
	w.putRequest(id, opennebula.StartRequest{Host: host, By: "root", At: w.Now()})
	w.pass(time.Minute)
	state, _ := w.Watch()
	row, _ := opennebula.StartRequests.Get(&state, "one")
	return row.Value[id].Result
}

func (w *world) putRequest(vm int, request opennebula.StartRequest) {
	_, err := table.Commit(w.t.Context(), w, func(s *core.State) (core.Command, error) {
		return opennebula.StartRequests.Put(s, "one", map[int]opennebula.StartRequest{vm: request})
	})
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) wantResult(result *opennebula.StartResult, want string) {
	w.t.Helper()
	var got string
	switch {
	case result == nil:
		got = "no result"
	case result.Started:
		got = "started on " + result.RunsOn
	case result.RunsOn != "":
		got = "was running on " + result.RunsOn
	default:
		got = result.Refusal
	}
	if !strings.Contains(got, want) {
		w.t.Errorf("the request ends with %q, want %q", got, want)
	}
}

func TestRequestedStart(t *testing.T) {
	lose := func(w *world, _ *worldVM) { w.cutPower(n1) }
	for name, c := range map[string]struct {
		state  string
		change func(*world, *worldVM)
		host   string
		want   string
	}{
		"it runs":                   {state: "RUNNING", want: "was running on n1"},
		"it is off":                 {state: "POWEROFF", want: "started on n1"},
		"it is off, and moves":      {state: "POWEROFF", host: "n3", want: "started on n3"},
		"it was off on a dead host": {state: "POWEROFF", change: lose, want: "started on n2"},
		"with a chosen host":        {state: "POWEROFF", change: lose, host: "n3", want: "started on n3"},
		"the chosen host is dead":   {state: "POWEROFF", change: lose, host: "n1", want: "n1 is not another host"},
		"an unknown host":           {state: "POWEROFF", host: "n9", want: `OpenNebula has no host "n9"`},
		"it is deleted":             {state: "DONE", want: "no VM with that ID"},
		"its backup is running":     {state: "BACKUP", want: "it is in the state BACKUP"},
		"it is suspended":           {state: "SUSPENDED", change: lose, want: "it is in the state SUSPENDED"},
		"it is excluded": {state: "RUNNING", want: "started on n2", change: func(w *world, vm *worldVM) {
			vm.Needs.NoRestart = true
			w.cutPower(n1)
		}},
		"it can't move": {state: "POWEROFF", host: "n2", want: "it can't leave n1. No other host can run it", change: func(_ *world, vm *worldVM) { vm.Needs.PCI = true }},
		"the chosen host is full": {state: "POWEROFF", host: "n2", want: "n2 does not have enough free memory", change: func(w *world, _ *worldVM) {
			w.hosts[n2].Free.Memory = 0
			w.cutPower(n1)
		}},
		"the chosen host overrides its group": {state: "POWEROFF", host: "n2", want: "started on n2", change: func(w *world, _ *worldVM) {
			w.rules = map[int]oned.Rules{0: {Never: []int{n2}}}
			w.cutPower(n1)
		}},
		"its start fails": {state: "POWEROFF", change: func(_ *world, vm *worldVM) { vm.bootFails, vm.Needs.PCI = true, true }, want: "the image is missing"},
		// I3
		"its host is only silent": {state: "RUNNING", host: "n2", change: func(w *world, _ *worldVM) { w.silence(n1, "no response") }, want: "is not proven off"},
		"another host runs it": {state: "POWEROFF", want: "it runs on n3", change: func(w *world, vm *worldVM) {
			w.cutPower(n1)
			vm.runsOn = []int{n3}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM(c.state, n1)
				if c.state == "DONE" || c.state == "SUSPENDED" {
					vm.runsOn = nil
				}
				w.start()
				w.pass(time.Second)
				if c.change != nil {
					w.change(5*time.Second, func() { c.change(w, vm) })
				}
				w.wantResult(w.request(vm, c.host), c.want)
			})
		})
	}
}

func TestRequestStartsNothingLater(t *testing.T) {
	for name, stop := range map[string]func(*world){
		"it has expired": func(w *world) { w.pass(opennebula.StartRequestTimeout + time.Second) },
		"a rollback has followed": func(w *world) {
			w.pass(time.Second)
			w.change(0, func() {
				service := w.state.Services["one"]
				service.TurnedBack.At = w.Now()
				w.state.Services["one"] = service
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("POWEROFF", n1)
				w.putRequest(0, opennebula.StartRequest{At: w.Now()})
				stop(w)
				w.start()
				w.pass(time.Minute)
				w.wantOn(vm)
			})
		})
	}
}

func TestRequestSkipsTheStartOrder(t *testing.T) {
	inWorld(t, func(w *world) {
		_, app := w.addDatabaseAndApp(oned.StartWait{Time: time.Hour})
		w.loseN1(time.Minute)
		w.wantOn(app)
		w.wantResult(w.request(app, ""), "started on")
	})
}

// Only keepone's own start puts the copy of the variables on the new host.
func TestRequestAtTheLimitBringsUEFIVariables(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVMWithUEFI()
		w.watchCrashes()
		for range decide.MaxRestarts {
			w.change(time.Minute, func() { w.crash(vm, n1) })
		}
		w.change(time.Minute, func() { w.cutPower(n1) })
		w.wantOn(vm)
		w.forgetSent()
		w.wantResult(w.request(vm, ""), "started on n2")
		if sent := strings.Join(w.sent, "; "); !strings.Contains(sent, "put ") {
			t.Errorf("sent %s", sent)
		}
	})
}

func TestRestartsAndHomesAreRecorded(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.restartOnN3()
		w.change(time.Minute, func() { w.crash(vm, n3) })
		state, _ := w.Watch()
		report := opennebula.NewVMReport(&state, opennebula.Instant{At: w.Now()}, opennebula.VMProtection{Service: "one", Host: "n3"})
		var got []string
		for _, r := range report.Restarts {
			got = append(got, fmt.Sprintf("%s %s→%s", r.Cause, r.From, r.To))
		}
		if want := []string{"host-lost n1→n3", "crash n3→n3"}; !slices.Equal(got, want) || report.Home != "n1" || report.IsDown {
			t.Errorf("%q, %+v", got, report)
		}
	})
}
