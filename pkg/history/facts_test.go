package history

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestFactsTakePrecedenceOverTheReason(t *testing.T) {
	e := core.Event{Kind: core.EventVMs, Reason: "5 VMs of n1 run again on n2 after 9 s. Nothing to do"}
	if got := Decode(e).What; got != VMsStillDown {
		t.Errorf("without facts: got %s, want %s", got, VMsStillDown)
	}
	e.Facts = VMsRunAgain.Facts()
	if got := Decode(e).What; got != VMsRunAgain {
		t.Errorf("with facts: got %s, want %s", got, VMsRunAgain)
	}
}

func TestRanCommandUsesOnlyTheFacts(t *testing.T) {
	facts := RepairOrdered.Facts()
	facts.Command, facts.VMs = "onevm resume", []int{7, 19}
	r := Decode(core.Event{Kind: core.EventRepair, Reason: "onevm resume 1: something else", Facts: facts})
	for command, want := range map[string]bool{
		"onevm resume 7": true, "onevm resume 19": true, "onevm resume 1": false, "onevm resched 7": false, "onevm resume": false, "7": false,
	} {
		if got := r.RanCommand(command); got != want {
			t.Errorf("%s: got %t, want %t", command, got, want)
		}
	}
}
