package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// withGuard gives kvm1 a guard, whose heartbeats the leader sees as live says.
func withGuard(live core.Liveness) func(*Comparison) {
	return func(f *Comparison) {
		f.State.Tables = map[core.TableName]map[string]core.Row{core.TableHostGuards: {"kvm1": {Value: `{"Boot":"b"}`}}}
		f.View.Hosts = map[core.NodeName]core.HostView{"kvm1": {Live: live, BootID: "b"}}
	}
}

func frontEndJustStarted(f *Comparison) { f.Started = at(-time.Minute) }

// A fence powers the host off, so it is ordered only if neither keepone nor OpenNebula hears the host.
func TestWhenAStandaloneHostIsFenced(t *testing.T) {
	const fence, stillOpen = "command keepone fence kvm1: ", "wait : keepone or OpenNebula is still finding out"
	monitored := func(f *Comparison) {
		f.Reach = Reach{Clock: wall, Heard: map[int]time.Time{outside: at(-time.Second)}}
	}
	inState := func(state oned.HostState) func(*Comparison) { return func(f *Comparison) { f.Hosts[2].State = state } }
	otherVM := func(state, lcm int) func(*Comparison) { return func(f *Comparison) { f.add(outside, state, lcm) } }
	cutOff := func(f *Comparison) { f.Reach.CutOff = "no carrier" }
	othersLost := func(f *Comparison) { f.Hosts[1].State, f.Hosts[3].State = oned.HostError, oned.HostError }
	for name, c := range map[string]struct {
		change func(*Comparison)
		want   string
	}{
		"OpenNebula has lost it":             {together(), fence},
		"the front-end has just started":     {frontEndJustStarted, stillOpen},
		"its data arrives after that start":  {together(frontEndJustStarted, monitored), stillOpen},
		"its guard is silent":                {withGuard(core.LiveDown), fence},
		"its guard is late":                  {withGuard(core.LiveSuspect), stillOpen},
		"only its guard is silent":           {together(withGuard(core.LiveDown), monitored), "operator onehost show 3: its monitoring data arrives"},
		"its guard is heard":                 {withGuard(core.LiveOnline), "operator onehost show 3: keepone receives its heartbeats"},
		"it is heard, and monitoring begins": {together(withGuard(core.LiveOnline), frontEndJustStarted), stillOpen},
		"it is late, and we are cut off":     {together(withGuard(core.LiveSuspect), cutOff), stillOpen},
		"it is late, and no host responds":   {together(withGuard(core.LiveSuspect), othersLost), stillOpen},
		"it is late, and disabled":           {together(withGuard(core.LiveSuspect), inState(oned.HostDisabled)), stillOpen},
		"disabled, and one VM is monitored":  {together(inState(oned.HostDisabled), otherVM(oned.StateActive, oned.LCMRunning)), ""},
		"disabled, and another VM is off":    {together(inState(oned.HostDisabled), otherVM(oned.StatePoweroff, oned.LCMRunning)), "operator keepone fence kvm1: "},
		"disabled, and its VM boots":         {together(inState(oned.HostDisabled), func(f *Comparison) { f.VMs[0].LCM = lcmBackup }), ""},
		"it has no active VM":                {poweredOff(oned.ActionPoweroff, time.Hour), ""},
	} {
		f := Comparison{Facts: afterFailover()}
		f.Hosts[2].State = oned.HostError
		f.add(outside, oned.StateActive, oned.LCMUnknown)
		c.change(&f)
		got := ""
		for _, one := range Find(f.Facts) {
			if one.VM == opennebula.NoVM {
				got += string(one.Needs) + " " + one.Command + ": " + one.Reason
			}
		}
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestNodeIsFencedOnlyOnceTheLeaderHasItAsDown(t *testing.T) {
	f := afterFailover()
	f.State.Fences, f.State.History = nil, nil
	f.State.Nodes["n1"] = core.Node{Name: "n1", State: core.NodeSuspect, BootID: "b1"}
	f.add(lostHost, oned.StateActive, oned.LCMUnknown)
	if got := said(f); got != "wait" {
		t.Error(got)
	}
}

func TestVMOfAStandaloneHostIsRepairedOnlyWhileOpenNebulaMonitorsIt(t *testing.T) {
	const retry = "command onevm recover --retry 12"
	for state, want := range map[oned.HostState]string{oned.HostMonitored: retry, oned.HostDisabled: retry, oned.HostOffline: "", oned.HostInit: ""} {
		f := afterFailover()
		f.Hosts[2].State = state
		f.add(outside, oned.StateActive, oned.LCMProlog)
		if got := said(f); got != want {
			t.Errorf("%s: %q, want %q", state, got, want)
		}
	}
}

// Below level 14 only the history has the boots and proofs.
func TestOnlyABootOrAProofInTheHistoryShowsThatVMsHaveStopped(t *testing.T) {
	for name, c := range map[string]struct {
		event core.Event
		want  time.Time
	}{
		"its boot":            {core.Event{Kind: core.EventNode, Node: "n2", Reason: "online: booted", At: now}, wall},
		"another node's boot": {core.Event{Kind: core.EventNode, Node: "n1", Reason: "online: booted", At: now}, time.Time{}},
		"it was only unheard": {core.Event{Kind: core.EventNode, Node: "n2", Reason: "suspect", At: now}, time.Time{}},
	} {
		f := afterFailover()
		f.State.History = []core.Event{c.event}
		if got := f.host(f.Hosts[1]).downSince; !got.Equal(c.want) {
			t.Errorf("%s: down since %s", name, got)
		}
	}
}

func TestOnlyTheProvenHostIsOff(t *testing.T) {
	if f := afterFailover(); !f.IsOff(lostHost) || f.IsOff(aliveHost) || f.IsOff(77) {
		t.Errorf("n1: %t, n2: %t, a removed host: %t", f.IsOff(lostHost), f.IsOff(aliveHost), f.IsOff(77))
	}
}

func TestOnlyStandaloneHostsCountAsLost(t *testing.T) {
	f := afterFailover()
	f.Hosts[3].State = oned.HostError
	if lost := f.Lost(); len(lost) > 0 {
		t.Errorf("a node and an unknown host: %q", lost)
	}
	f.Hosts[2].State = oned.HostError
	if lost := f.Lost(); !slices.Equal(lost, []core.NodeName{"kvm1"}) {
		t.Errorf("%q", lost)
	}
}

// Enabling a host runs the host hook, which is right only for a host that is off, and whose VMs count as running.
func TestHostIsEnabledOnlyToLoseItsVMs(t *testing.T) {
	for name, c := range map[string]struct {
		host  int
		state oned.HostState
		lcm   int
		want  string
	}{
		"it is offline, and runs":       {aliveHost, oned.HostOffline, oned.LCMRunning, ""},
		"it has failed, and runs":       {aliveHost, oned.HostError, oned.LCMRunning, "operator onehost show 2"},
		"its VM already counts as lost": {lostHost, oned.HostOffline, oned.LCMUnknown, "command onevm resched 12"},
	} {
		f := afterFailover()
		f.Hosts[c.host-1].State = c.state
		f.add(c.host, oned.StateActive, c.lcm)
		if got := said(f); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
