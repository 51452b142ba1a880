package storm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// This file compares what keepone says before the loss of a node with what then happens.

// predictEvery is the number of rounds of a storm for each predicted loss.
const predictEvery = 4

// predictedLosses are injected in turn. Nothing is repaired until their outcome is known.
var predictedLosses = []struct {
	kind string
	on   role
}{{"power-cut", theHolder}, {deadBMC, theHolder}, {"power-cut", theLeader}, {deadBMC, another}}

const deadBMC = "cut-bmc-dead"

// predictedFault returns the fault of a round, if that is a predicted one. A storm with a fixed number of faults has none, and
// keepone does not know what Pacemaker would do.
func (s *storm) predictedFault(round int) (fault, bool) {
	if round%predictEvery != 0 || s.orders.Faults > 0 || s.managed != nil {
		return fault{}, false
	}
	loss := predictedLosses[round/predictEvery%len(predictedLosses)]
	at := slices.IndexFunc(sharedFaults, func(k *faultKind) bool { return k.name == loss.kind })
	return fault{kind: sharedFaults[at], on: loss.on, isPredicted: true}, true
}

// predictions counts the verdicts that were compared with the outcome.
type predictions struct {
	Made          int `json:"predictions"`
	Wrong         int `json:"wrong"`
	FalseWarnings int `json:"false_warnings"`
}

// forecast is what the commands say about the loss of a node.
type forecast struct {
	lost         *lab.Node
	isUnplugged  bool
	whatIf       report.WhatIf
	tolerance    status.Tolerance
	doctorPasses bool
	vms          opennebula.VMList

	// waited is the users' real wait in seconds, before the repair. The return of an OSD can cause another one.
	waited     float64
	stayedDown bool // until the repair
}

// downtime returns how long users waited because of the loss, in seconds. longest is their longest wait of the whole round.
func (f *forecast) downtime(longest time.Duration) float64 {
	if f.stayedDown {
		return longest.Seconds()
	}
	return f.waited
}

func (s *storm) forecastLoss(ctx context.Context, f fault, lost *lab.Node) (*forecast, error) {
	ctx, cancel := context.WithTimeout(ctx, s.site.strike)
	defer cancel()
	read := func(into any, args ...string) error {
		out, failure := s.ask(lost).Exec(ctx, slices.Concat([]string{s.Program()}, args, []string{"-o", "json"})...)
		if err := json.Unmarshal([]byte(out), into); err != nil { // a warning has the exit code 1
			return errors.Join(failure, err)
		}
		return nil
	}
	found := &forecast{lost: lost, isUnplugged: f.kind.name == deadBMC}
	_, err := s.Keepone(ctx, s.ask(lost), "doctor")
	found.doctorPasses = err == nil
	var status struct{ Tolerance status.Tolerance }
	err = errors.Join(read(&found.whatIf, "what-if", "--lose", lost.Name, fmt.Sprintf("--bmc-dead=%t", found.isUnplugged)), read(&status, "status"))
	found.tolerance = status.Tolerance
	if s.site.cloud {
		err = errors.Join(err, read(&found.vms, "vm", "list", "--wait"))
	}
	if err == nil && len(found.whatIf.Services) == 0 {
		err = errors.New("what-if names no service")
	}
	return found, err
}

// compare waits for the outcome of a loss that has just happened.
func (s *storm) compare(ctx context.Context, f *forecast, struck time.Time) {
	service := f.whatIf.Services[0]
	predicted := service.CephWait
	if service.Phases != nil {
		predicted = service.Phases.Total
	}
	// A front-end that stays must also outlast its lease.
	after := time.Now().Add(s.site.down)
	survives := harness.Await(ctx, s.site.help, "a record", func() error {
		if !s.users.AckedAfter(after) {
			return errors.New("none was acknowledged")
		}
		return nil
	}) == nil
	waited := s.users.LongestGap(struck).Length().Seconds()
	f.waited, f.stayedDown = waited, !survives
	if service.Missing == "" {
		s.tell.Say("        what-if has predicted a wait of %.1f s", predicted)
	} else {
		s.tell.Say("        what-if has predicted that the front-end stays down: %s", service.Missing)
	}
	if survives {
		s.tell.Say("        users waited for %.1f s", waited)
	} else {
		s.tell.Say("        the front-end stayed down for %s", s.site.help)
	}
	s.count("what-if on the front-end", service.Missing == "", survives)
	if service.Missing == "" {
		s.count(fmt.Sprintf("what-if on the time (%.1f s, really %.1f s)", predicted, waited), true, waited <= predicted+s.site.phasesSlack.Seconds())
	}
	for _, vm := range f.vms.VMs {
		if vm.Host != f.lost.Name || isOfTenant(vm.Name) { // its user may stop it at any time
			continue
		}
		runs := harness.Await(ctx, s.site.well+f.patience(), "a restart", func() error { return s.estate.AwaitVMs(ctx, []int{vm.ID}, f.lost) }) == nil
		s.count(fmt.Sprintf("vm list on VM %d (%s %v)", vm.ID, vm.Protection, vm.Reasons), vm.UnpluggedTarget != "" || (!f.isUnplugged && vm.Target != ""), runs)
		survives = survives && runs
	}
	if f.isUnplugged && f.tolerance.NeedsBMC {
		return
	}
	s.count(fmt.Sprintf("the status (%s %s %v)", f.tolerance.Answer, f.tolerance.Unknown, f.tolerance.Gaps), f.tolerance.Answer == status.ToleranceYes, survives)
	if f.doctorPasses { // it also fails for causes that are no prediction
		s.count("doctor", true, survives)
	}
}

// patience returns how long keepone would leave the node alone if it only fell silent.
func (f *forecast) patience() time.Duration {
	if f.whatIf.IfSilent == nil || !f.isUnplugged {
		return 0
	}
	return time.Duration(f.whatIf.IfSilent.Wait * float64(second))
}

// count adds one verdict. A promise that was not kept is a violation.
func (s *storm) count(source string, isPromised, hasHappened bool) {
	s.predictions.Made++
	switch {
	case isPromised && !hasHappened:
		s.predictions.Wrong++
		s.wrong = append(s.wrong, fmt.Sprintf("fault %d: %s was wrong", s.faults, source))
	case hasHappened && !isPromised:
		s.predictions.FalseWarnings++
		s.tell.Say("        %s has warned without need", source)
	}
}
