package plan

import (
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

func TestCommandLineIsQuotedForAShell(t *testing.T) {
	ask := StartRoll{Command: []string{"sh", "-c", "a && b", "it's", "", "two\nlines \\ \"'", "a   b", "\x1b[2J"}}
	const want = `sh -c 'a && b' 'it'\''s' '' $'two\nlines \\ "\'' $'a\x20\x20 b' $'\x1b[2J'`
	if got := ask.CommandLine(); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
	out, err := exec.CommandContext(t.Context(), "bash", "-c", `printf '%s|' `+ask.CommandLine()).Output()
	if err != nil || string(out) != strings.Join(ask.Command, "|")+"|" {
		t.Errorf("bash reads %q: %v", out, err)
	}
}

func TestOnlyTheRealUpgradeIsCalledSo(t *testing.T) {
	ask := StartRoll{Command: UpgradeCommand(), Reboot: true}
	if got := ask.What(); got != "package upgrade and reboot" {
		t.Error(got)
	}
	ask.Command[2] += "reboot"
	if got := ask.What(); got != "`sh (hidden)` and reboot" {
		t.Error(got)
	}
}

func TestFrontEndIsRolledLast(t *testing.T) {
	heldBy := func(node core.NodeName) core.Service { return core.Service{Grant: &core.Grant{Node: node}} }
	state := core.State{
		Spec: core.Spec{Services: []core.ServiceSpec{
			{Name: "one", Probes: []core.ProbeSpec{{Kind: "opennebula"}}}, {Name: "dns"}, {Name: "web"}, {Name: "off"},
		}},
		Services: map[core.ServiceName]core.Service{"one": heldBy("n1"), "dns": heldBy("n2"), "web": heldBy("n2")},
	}
	got := InOrder(&state, []core.NodeName{"n1", "n10", "n2", "n9"})
	if !slices.Equal(got, []core.NodeName{"n9", "n10", "n2", "n1"}) {
		t.Error(got)
	}
}

func TestIsBusy(t *testing.T) {
	r := Roll{Evacuation: Evacuation{Node: "n1", Boot: "b1"}, Begun: true}
	finished, waiting := r, r
	finished.Result = &Result{}
	waiting.Begun = false
	if !r.IsBusy("n1", "b1") || r.IsBusy("n2", "b1") || r.IsBusy("n1", "b2") || finished.IsBusy("n1", "b1") || waiting.IsBusy("n1", "b1") {
		t.Error("only the boot that has begun and not finished is busy")
	}
}

func TestVMsText(t *testing.T) {
	for want, ids := range map[string][]int{"VM 7": {7}, "the VMs 7, 8 and 9": {7, 8, 9}, "0, 0 and 5 more": make([]int, 25)} {
		if got := VMsText(ids); !strings.HasSuffix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func wantOutput(t *testing.T, name, got, want string) {
	t.Helper()
	if want = strings.TrimPrefix(want, "\n"); got != want {
		t.Errorf("%s:\n%s\nwant:\n%s", name, got, want)
	}
}

func TestPlanText(t *testing.T) {
	plan := Roll{Evacuation: Evacuation{Node: "n2"}, Left: []core.NodeName{"n1"}}
	took := map[core.NodeName]map[Step]float64{"n2": {StepReboot: 95}}
	forecast := &Forecast{
		VMs: []VMForecast{
			{Node: "n2", ID: 7, Name: "gpu", Action: VMStop, Reason: "it has a PCI device of n2"},
			{Node: "n1", ID: -1, Name: "dns", Action: VMEnds, Reason: "OpenNebula does not manage it"},
		},
		Notes: []string{"A note"},
	}
	for want, change := range map[string]func(*Roll){
		`
The roll reboots each node.

The order, with the times of earlier rolls:

NODE  CHECK  NOOUT  GUESTS  DRAIN  REBOOT  WAIT  UNDRAIN
n2    -      -      -       -      95 s    -     -
n1    -      -      -       -      -       -     -
`: func(r *Roll) { r.Reboot, r.Took = true, took },
		`
The roll runs this command as root on each node:
  sh -c 'a; b'
Each node reboots afterwards.

The order, with the times of earlier rolls:

NODE  CHECK  NOOUT  GUESTS  DRAIN  COMMAND  REBOOT  WAIT  UNDRAIN
n2    -      -      -       -      -        95 s    -     -
n1    -      -      -       -      -        -       -     -
`: func(r *Roll) { r.Reboot, r.Took, r.Command = true, took, []string{"sh", "-c", "a; b"} },
		`
The roll upgrades the packages of each node with apt, and keeps changed
configuration files. A node reboots if it then has a new kernel or
/run/reboot-required.

The order is n2, n1.

These VMs can't migrate. The roll shuts them down, and starts them again when
their node is back:

NODE  ID  VM   REASON
n2    7   gpu  it has a PCI device of n2

These VMs stop if their node reboots, and keepone does not start them again:

NODE  ID  VM   REASON
n1    -   dns  OpenNebula does not manage it

A note.
`: func(r *Roll) { r.Command, r.Forecast = UpgradeCommand(), forecast },
	} {
		r := plan
		change(&r)
		var text strings.Builder
		if err := PlanText(&text, r, terminal.Style{}); err != nil {
			t.Fatal(err)
		}
		wantOutput(t, "plan", text.String(), want)
	}
}

// rollIn returns a roll at its second node.
func rollIn(state RollState) Roll {
	r := Roll{
		StartRoll: StartRoll{Command: []string{"sh", "-c", "a; b"}}, Evacuation: Evacuation{Node: "n3", Step: StepReboot, Waits: "the node is not back"},
		ID: "id", By: "root on n1", Done: []core.NodeName{"n2"}, Left: []core.NodeName{"n1"}, Rebooted: []core.NodeName{"n2"},
		StoppedVMs: map[core.ServiceName][]int{"one": {9, 7}}, Took: map[core.NodeName]map[Step]float64{"n2": {StepReboot: 95}},
	}
	switch state {
	case RollPlanned:
		r.ID, r.Done = "", nil
	case RollRunning:
	case RollHalted:
		r.Halted = "a cause"
	case RollStopping:
		r.Halted, r.Stopping = "a cause", "ann"
	case RollStopped:
		r.Stopping, r.Ended = "ann", "it was stopped"
	case RollComplete:
		r.Done, r.Left, r.StoppedVMs, r.Ended = []core.NodeName{"n2", "n3"}, nil, nil, "it is complete"
	}
	return r
}

func TestRollText(t *testing.T) {
	const command = `The roll runs this command as root on each node:
  sh (hidden)
A node reboots if it then has a new kernel or /run/reboot-required.
`
	for state, want := range map[RollState]string{
		RollPlanned: "There has been no roll. `keepone roll --help` shows how to start one.\n",
		RollRunning: `
Node 2 of 3: n3 is rebooting: the node is not back.

NODE  STATE                       REBOOTED
n2    done                        yes
n3    running at the step reboot  -
n1    pending                     -

Started by root on n1.
` + command + "The roll starts the VMs 7 and 9 again when n3 is back.\n",
		RollHalted: `
! The roll has halted at n3: a cause. It starts the VMs 7 and 9 again after a
  resume or a stop.
  → Fix the cause. Then: ` + "`keepone roll resume`. To end the roll instead:\n    `keepone roll stop`." + `

NODE  STATE                      REBOOTED
n2    done                       yes
n3    halted at the step reboot  -
n1    pending                    -

Started by root on n1.
` + command,
		RollStopped: `
It was stopped.

NODE  STATE                       REBOOTED
n2    done                        yes
n3    stopped at the step reboot  -
n1    pending                     -

Started by root on n1.
On each node: ` + "`sh (hidden)`.\n",
		RollComplete: `
It is complete.

NODE  STATE  REBOOTED
n2    done   yes
n3    done   -

Started by root on n1.
`,
	} {
		var text strings.Builder
		if err := RollText(&text, rollIn(state), terminal.Style{}); err != nil {
			t.Fatal(err)
		}
		wantOutput(t, string(state), text.String(), want)
	}
	r := rollIn(RollRunning)
	r.StoppedVMs = nil
	var text strings.Builder
	if err := RollText(&text, r, terminal.Style{}); err != nil || !strings.HasSuffix(text.String(), command) {
		t.Errorf("without VMs: %v\n%s", err, text.String())
	}
}

func TestRollReport(t *testing.T) {
	encoded := func(r Roll) string {
		text, err := json.Marshal(NewRollReport(r))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	wantOutput(t, "none", encoded(Roll{}), `{"schema":1,"roll":null}`)
	wantOutput(t, "running", encoded(rollIn(RollRunning)), `{"schema":1,"roll":{"state":"running","text":"node 2 of 3: n3 is rebooting: the node is not back",`+
		`"by":"root on n1","command":"sh (hidden)","argv":["sh","(hidden)"],"upgrade":false,"reboot":false,"unmovable":"refuse","nodes":[`+
		`{"name":"n2","state":"done","step":"","rebooted":true,"seconds":{"reboot":95}},`+
		`{"name":"n3","state":"current","step":"reboot","rebooted":false,"seconds":{}},`+
		`{"name":"n1","state":"pending","step":"","rebooted":false,"seconds":{}}],"stoppedVMs":[7,9]}}`)
	if plan := NewRollReport(rollIn(RollPlanned)).Roll; plan.State != RollPlanned || plan.Text != "" || plan.Nodes[0].State != nodePending {
		t.Errorf("%+v", plan)
	}
}

func TestStatusShowsTheRoll(t *testing.T) {
	for state, want := range map[RollState]string{
		RollPlanned:  "",
		RollComplete: "",
		RollRunning:  "a roll of root is at node 2 of 3: n3 is rebooting: the node is not back. The roll's task on each node: `sh (hidden)`",
		RollHalted:   "the roll has halted at n3: a cause. It starts the VMs 7 and 9 again after a resume or a stop. The roll's task on each node: `sh (hidden)`",
		RollStopping: "the roll is being stopped: n3 is rebooting: the node is not back",
	} {
		row, err := json.Marshal(rollIn(state))
		if err != nil {
			t.Fatal(err)
		}
		snapshot := api.Snapshot{State: core.State{Level: core.Level, Tables: map[core.TableName]map[string]core.Row{RollTable.Name: {Key: {Value: string(row)}}}}}
		status := status.NewStatus(snapshot, []status.Feature{Status})
		got := ""
		for _, p := range status.Problems {
			if p.Kind == KindRoll {
				got = p.Text
			}
		}
		if got != want {
			t.Errorf("%s: %q", state, got)
		}
		if field := RollOf.Of(status.Extra); (field != nil) != (want != "") || (field != nil && field.Command != "sh (hidden)") {
			t.Errorf("%s: %+v", state, field)
		}
	}
}

func TestStepOfALaterVersionIsNamed(t *testing.T) {
	if got := (Evacuation{Node: "n1", Step: "firmware"}).Doing(); got != `n1 is at the step "firmware" of a later version of keepone` {
		t.Error(got)
	}
}
