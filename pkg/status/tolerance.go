package status

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// Tolerance answers whether the cluster can lose any one machine now. It is computed by the code that would act.
type Tolerance struct {
	Answer ToleranceAnswer `json:"answer"` // "yes", "no" or "unknown"
	// the answer includes VMs. False if keepone does not restart them, or if none runs
	CoversVMs bool `json:"coversVms"`
	// something would stay down if a machine lost its BMC too, as after a pulled plug
	NeedsBMC bool   `json:"needsBmc"`
	Unknown  string `json:"unknown"` // what could not be checked, or empty
	Gaps     []Gap  `json:"gaps"`    // why the answer is "no"
	// LacksVMs means that there is no current verdict on the VMs of a front-end.
	LacksVMs bool `json:"-"`

	subject         string // the services in a sentence
	servicesSurvive bool   // as far as the leader knows
}

// ToleranceAnswer is a value of Tolerance.Answer.
type ToleranceAnswer string

// The answers.
const (
	ToleranceYes     ToleranceAnswer = "yes"
	ToleranceNo      ToleranceAnswer = "no"
	ToleranceUnknown ToleranceAnswer = "unknown"
)

// Gap is a loss that a service or a VM would not survive.
type Gap struct {
	Kind     string   `json:"kind"`     // "quorum", "ceph", "maintenance", "failover", "manager" or "vms"
	Machines []string `json:"machines"` // the loss of any one of them is enough. Empty for "vms"
	Reason   string   `json:"reason"`
	Advice   string   `json:"advice"`
}

// tolerance returns the verdict for a status that has its nodes, services and the fields of features.
func (b builder) tolerance(s Status) Tolerance {
	t := Tolerance{Answer: ToleranceUnknown, Gaps: []Gap{}, subject: "the services"}
	if len(s.Services) == 1 {
		t.subject = "the front-end"
	}
	switch {
	case !s.Quorum || b.facts.FromFollower:
		t.Unknown = "no leader has a quorum"
	case !b.facts.View.Settled:
		t.Unknown = "the leader is new, and waits for the reports of the nodes"
	case !slices.ContainsFunc(s.Services, func(svc Service) bool { return svc.State != StateStopped }):
		t.Unknown = "no service is running"
		t.servicesSurvive = true
	default:
		b.addServiceGaps(s, &t)
		for _, f := range s.Features {
			if f.Tolerance != nil {
				f.Tolerance(b.snapshot(), s, &t)
			}
		}
	}
	switch {
	case len(t.Gaps) > 0:
		t.Answer = ToleranceNo
	case t.Unknown == "":
		t.Answer = ToleranceYes
	}
	return t
}

// addServiceGaps predicts the loss of each machine that is up.
func (b builder) addServiceGaps(s Status, t *Tolerance) {
	outlook, unknown := b.cephOutlook()
	t.Unknown = unknown
	for _, svc := range s.Services {
		if svc.State != StateStopped && (svc.State != StateRunning || svc.HolderSilent) {
			t.Unknown = svc.Name + " is not known to be running"
		}
	}
	if err := b.facts.Forecast.Err(); err != nil {
		t.Unknown = err.Error()
	}
	excluded := ExcludedNodes(b.snapshot(), s.Features)
	for _, machine := range b.state.Spec.Machines() {
		name := machine.Name
		isOnline := b.state.Nodes[name].State == core.NodeOnline && b.facts.View.Nodes[name].Live == core.LiveOnline
		if !isOnline && b.state.Spec.Host(name) == nil {
			continue
		}
		loss := whatif.Loss{Node: name, ManagerExcludes: excluded, Manager: b.facts.Forecast, Ceph: outlook.Recoveries[name]}
		if obstacle := whatif.Survival(b.state, b.facts.View, b.facts.Now, loss); obstacle.Kind != "" {
			if late := b.lateNode(); obstacle.Kind == whatif.NoQuorum && late != "" {
				t.Unknown = "the heartbeats of " + string(late) + " are late"
				continue
			}
			if obstacle.Kind == whatif.NoQuorum && obstacle.Remedy == "" && b.lacksOnlyVotes() {
				obstacle.Remedy = "wait until the leader has given a vote to another node. If that takes more than a minute, see `journalctl -u keeponed` there"
			}
			t.addGap(string(name), obstacle)
			continue
		}
		loss.Unplugged = true
		t.NeedsBMC = t.NeedsBMC || whatif.Survival(b.state, b.facts.View, b.facts.Now, loss).Kind != ""
	}
	t.servicesSurvive = len(t.Gaps) == 0
}

// lateNode returns a node that is not a suspect yet, but is already missing from the reports of the others, or "". That looks like
// a fault of their links.
func (b builder) lateNode() core.NodeName {
	for _, name := range b.state.NodeNames() {
		if seen := b.facts.View.Nodes[name]; seen.Live == core.LiveOnline && seen.Silent >= b.state.Spec.Timing.HeardWithin() {
			return name
		}
	}
	return ""
}

// lacksOnlyVotes reports whether there are enough members and all of them work, as right after a join or a removal.
func (b builder) lacksOnlyVotes() bool {
	const enough = 3
	isAway := func(name core.NodeName) bool {
		seen := b.facts.View.Nodes[name]
		return seen.Live != core.LiveOnline || !seen.Daemon || seen.Report == nil
	}
	return len(b.state.Nodes) >= enough && !slices.ContainsFunc(b.state.NodeNames(), isAway)
}

// cephOutlook returns the newest outlook that any node reports, or why there is no current one.
func (b builder) cephOutlook() (newest api.CephOutlook, unknown string) {
	if !b.state.Spec.UsesCeph() {
		return newest, ""
	}
	unknown = "Ceph's state has not been checked yet"
	for _, name := range b.state.NodeNames() {
		switch o := b.facts.Own[name].Ceph; {
		case !o.IsCurrent(&b.state, b.facts.Now) || o.At < newest.At:
		case o.Problem != "":
			newest, unknown = *o, "Ceph's state can't be checked: "+o.Problem
		default:
			newest, unknown = *o, ""
		}
	}
	return newest, unknown
}

func (t *Tolerance) addGap(machine string, obstacle whatif.Obstacle) {
	for i, gap := range t.Gaps {
		if gap.Kind == string(obstacle.Kind) && gap.Reason == obstacle.Reason {
			t.Gaps[i].Machines = append(gap.Machines, machine)
			return
		}
	}
	gap := Gap{Kind: string(obstacle.Kind), Machines: []string{machine}, Reason: obstacle.Reason}
	switch obstacle.Kind {
	case whatif.NoQuorum:
		gap.Advice = "bring the missing nodes back, or add one: `keepone node add`"
	case whatif.NoCeph:
		gap.Advice = "reboot no machine until `ceph status` shows that Ceph has recovered. If it is healthy already, `keepone doctor` checks its layout"
	case whatif.InMaintenance:
		gap.Advice = "when your work allows it: `keepone maintenance off`"
	case whatif.NoFailover:
		gap.Advice = "`keepone what-if --lose " + machine + "` shows the details"
	case whatif.ByManager:
		gap.Advice = showScores
	}
	gap.Advice = cmp.Or(obstacle.Remedy, gap.Advice)
	t.Gaps = append(t.Gaps, gap)
}

// Text returns the answer as a sentence without a full stop.
func (t Tolerance) Text() string {
	subject := cmp.Or(t.subject, "the services")
	switch t.Answer {
	case ToleranceNo:
		var machines []string
		for _, gap := range t.Gaps {
			machines = append(machines, gap.Machines...)
		}
		if len(machines) == 0 {
			return t.Gaps[0].Reason
		}
		slices.SortFunc(machines, terminal.CompareNames)
		return subject + " would not survive the loss of " + terminal.Names(machines, "or")
	case ToleranceYes:
		if t.CoversVMs {
			subject += " and the VMs"
		}
		if t.NeedsBMC {
			return subject + " would survive the loss of any one machine, but only if its BMC still responds"
		}
		return subject + " would survive the loss of any one machine"
	case ToleranceUnknown:
	}
	return "it is not known whether the cluster can lose a machine: " + t.Unknown
}

// Risk returns a sentence if the loss of one more machine may stop a service, and otherwise "".
func (s Status) Risk() string {
	switch {
	case s.Tolerance.servicesSurvive || len(s.Services) == 0:
		return ""
	case len(s.Services) == 1:
		return "Another failure would stop the front-end."
	}
	return "Another failure would stop services."
}
