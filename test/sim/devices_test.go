package sim

import (
	"strings"
	"testing"
	"time"
)

// The outlets of a dead node are still on. That says nothing against an operator who has seen the node.
func TestOutletsDoNotRefuteAConfirmation(t *testing.T) {
	for name, devices := range map[string]string{"only outlets": "devices outlets", "a dead BMC": "devices bmc+outlets\nat 5s bmc-dead n2"} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "guests 2\nprefer one n1\n"+devices+"\nat 10s ask-maintenance 80s\nat 12s power-cut n2\nat 18s ask-confirm n2\nrun 150s")
			p.wantEachVMOnce()
			p.never(18*time.Second, eventPowerOff, "n2", "the confirmation was not enough")
		})
	}
}

func TestSeedsHaveEveryKindOfDevice(t *testing.T) {
	type kind struct {
		devices     string
		plans, wake bool
	}
	found, faults := map[kind]bool{}, map[string]bool{}
	for seed := range uint64(400) {
		plan := Draw(seed + 1)
		found[kind{plan.Shape.Devices, plan.Shape.Plans, plan.Shape.WakeOnLAN}] = true
		for _, episode := range plan.Episodes {
			for _, act := range episode.Acts {
				faults[plan.Shape.Devices+" "+act.Command] = true
			}
		}
	}
	for _, devices := range []string{bmcAndOutlets, onlyOutlets} {
		for _, want := range []kind{{devices, false, false}, {devices, true, false}, {devices, true, true}} {
			if !found[want] {
				t.Errorf("no seed has %+v", want)
			}
		}
		for _, c := range outletCommands {
			if !faults[devices+" "+c.name] {
				t.Errorf("no seed with %s has %s", devices, c.name)
			}
		}
	}
}

// The BMC accepts the order and does nothing, so the next level cuts the power. Both of its outlets must be off.
func TestNextLevelPowersOff(t *testing.T) {
	const script = "guests 2\ndevices bmc+outlets\nprefer one n1\nat 5s bmc-ignores-orders n2\nat 10s pause n2\nrun 90s\n"
	p := play(t, script)
	if _, cut := p.first(0, eventPowerOff, "outlets"); !cut {
		t.Error("the outlets were not switched off")
	}
	p.wantEachVMOnce()
	p = play(t, strings.Replace(script, "at 10s", "at 5s outlet-stuck n2\nat 10s", 1))
	if _, proven := p.raft.newest().LastProof("n2"); proven || !p.nodes[1].pdu.off[0] {
		t.Errorf("with one outlet that stays on: proven is %t, outlets %+v", proven, p.nodes[1].pdu)
	}
}
