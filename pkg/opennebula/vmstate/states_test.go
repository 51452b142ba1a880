package vmstate

import (
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// allStates returns the names of all states that the driver knows.
func allStates() []string {
	var names []string
	for number := range 100 {
		names = append(names, oned.StateName(oned.StateActive, number))
		if number != oned.StateActive {
			names = append(names, oned.StateName(number, 0))
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "state ") })
}

func TestTableListsEachStateOnce(t *testing.T) {
	var listed []string
	for _, r := range table {
		for _, name := range strings.Fields(r.states) {
			if slices.Contains(listed, name) || !slices.Contains(allStates(), name) {
				t.Errorf("%s is listed twice, or is not a state", name)
			}
			listed = append(listed, name)
		}
	}
	for _, name := range allStates() {
		if isRecognized := Named(name).Phase != Unrecognized; isRecognized == (name == "LCM_INIT") {
			t.Errorf("%s: %+v", name, Named(name))
		}
	}
}

func TestStateOfALaterVersionGetsNoCommand(t *testing.T) {
	state := Of(oned.Details{State: oned.StateActive, LCM: 99})
	if state.HostOff != None || state.HostUp != None || !state.IsMeantToRun() || !state.HasDriver() {
		t.Errorf("%+v", state)
	}
}

func TestFailureHasTheRowOfItsOperation(t *testing.T) {
	for name, want := range map[string]State{
		"BOOT_FAILURE":          {Phase: Booting, Failed: true, HostOff: Succeed, HostUp: Retry},
		"BOOT_STOPPED_FAILURE":  {Phase: Restoring, Failed: true, HostOff: Succeed, HostUp: Succeed},
		"BOOT_UNDEPLOY":         {Phase: Booting, HostOff: Succeed, HostUp: Fail},
		"BOOT_UNDEPLOY_FAILURE": {Phase: Booting, Failed: true, HostOff: Succeed, HostUp: Retry},
	} {
		want.Name = name
		if got := Named(name); got != want || got.HasDriver() == want.Failed {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}

func TestOnlyNewDisksAreDeletedOrMadeAgain(t *testing.T) {
	for _, name := range allStates() {
		state := Named(name)
		if state.HostOff == Recreate && state.Operation() != "PROLOG" {
			t.Errorf("%s is recreated", name)
		}
		if state.HostUp == Retry && state.Phase != Preparing && state.Phase != Booting {
			t.Errorf("%s is repeated", name)
		}
		if state.HostUp == Migrate || state.HostOff == Resume || state.HostOff == Retry {
			t.Errorf("%s is started on the wrong host: %+v", name, state)
		}
	}
}

func TestCommands(t *testing.T) {
	var starting, sentToMonitord []Command
	for _, c := range []Command{None, ReportLost, ReportRunning, Migrate, Reschedule, Resume, Retry, Succeed, Fail, Recreate, Hold, Unreschedule} {
		if c.Starts() {
			starting = append(starting, c)
		}
		if !c.NeedsUnlock() {
			sentToMonitord = append(sentToMonitord, c)
		}
	}
	if !slices.Equal(starting, []Command{Migrate, Reschedule, Resume, Retry}) || !slices.Equal(sentToMonitord, []Command{None, ReportLost, ReportRunning}) {
		t.Errorf("%q start a VM, and %q need no unlock", starting, sentToMonitord)
	}
}
