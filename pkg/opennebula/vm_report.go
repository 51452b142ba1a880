package opennebula

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file describes one VM, for `keepone vm show` and the web page.

// VMReport is the output of `keepone vm show`.
type VMReport struct {
	Schema int          `json:"schema"`
	VM     VMProtection `json:"vm"`
	// keepone wants it to run, and it does not, or its host is silent
	IsDown bool `json:"down"`
	// what it waits for: "capacity", "host", "proof", "order" or "operator". Empty if it runs, or is being started
	WaitsFor WaitsFor `json:"waitsFor"`
	Reason   string   `json:"reason"` // why it waits, or empty
	// "keepone vm start" would end that wait
	NeedsRequest bool   `json:"needsRequest"`
	Suspicion    string `json:"suspicion"` // why keepone does not start it by itself, or empty
	// the host to which "keepone vm return" would migrate it, or empty
	Home       string    `json:"home"`
	BreaksRule bool      `json:"breaksRule"` // its soft VM group does not allow its present host
	Restarts   []Restart `json:"restarts"`   // the last ten, the oldest first
}

// FindVM returns the VM that has an ID or a name.
func FindVM(reports []ProtectionReport, idOrName string) (VMProtection, error) {
	id, notANumber := strconv.Atoi(idOrName)
	var found []VMProtection
	for _, report := range reports {
		if report.Summary.Unknown != "" {
			return VMProtection{}, fmt.Errorf("read the VMs of %s: %s", report.Summary.Service, report.Summary.Unknown)
		}
		for _, vm := range report.VMs {
			matches := vm.Name == idOrName
			if notANumber == nil {
				matches = vm.ID == id
			}
			if matches {
				found = append(found, vm)
			}
		}
	}
	switch {
	case len(found) == 0:
		return VMProtection{}, fmt.Errorf("%w %q: `keepone vm list` shows them", ErrNoVM, shortName(idOrName))
	case len(found) > 1 && found[0].Service != found[1].Service:
		return VMProtection{}, fmt.Errorf("%w %q: several front-ends have one, so add --service", ErrAmbiguousVM, shortName(idOrName))
	case len(found) > 1:
		return VMProtection{}, fmt.Errorf("%w %q: use an ID, such as %d or %d", ErrAmbiguousVM, shortName(idOrName), found[0].ID, found[1].ID)
	}
	return found[0], nil
}

// The errors of FindVM for a wrong name.
var (
	ErrNoVM        = errors.New("there is no VM")
	ErrAmbiguousVM = errors.New("there is more than one VM")
)

// NewVMReport adds what State knows about a VM to its prediction.
func NewVMReport(s *core.State, now Instant, vm VMProtection) VMReport {
	const maxRestarts = 10
	service := core.ServiceName(vm.Service)
	r := VMReport{Schema: status.Schema, VM: vm, Restarts: []Restart{}}
	for _, key := range slices.Sorted(maps.Keys(s.Rows(Losses.Name))) {
		row, _ := Losses.Get(s, key)
		if loss := row.Value; strings.HasPrefix(key, LossKey(service, "")) && slices.Contains(loss.DownVMs(), vm.ID) {
			r.noteDown(loss.AllWaits())
			r.noteSilence(loss)
		}
	}
	if crashed := CrashedOf(s, service); slices.Contains(crashed.DownVMs(), vm.ID) {
		r.noteDown(crashed.Waits)
	}
	if stopped := StoppedOf(s, service); stopped.IsDue() && slices.Contains(stopped.VMs, vm.ID) {
		r.noteDown(stopped.Waits)
	}
	if !r.IsDown && vm.Condition.IsMissed() { // no restart has taken it up yet
		r.IsDown = true
		r.WaitsFor, r.Reason = ForHost, vm.Now.Reason
		if vm.Condition == VMMayBeDown {
			r.WaitsFor = ForProof
		}
	}
	if suspicion, isSuspect := SuspectsOf(s, service, now)[vm.ID]; isSuspect {
		r.Suspicion = suspicion.Text()
	}
	if away, isAway := DisplacedOf(s, service)[vm.ID]; isAway {
		r.BreaksRule = away.BreaksRule
		if away.IsOn(vm.Host) {
			r.Home = away.Home
		}
	}
	for id, restart := range RestartLogOf(s, service).All() {
		if id == vm.ID {
			r.Restarts = append(r.Restarts, restart)
		}
	}
	r.Restarts = r.Restarts[max(0, len(r.Restarts)-maxRestarts):]
	return r
}

func (r *VMReport) noteDown(waits []Wait) {
	r.IsDown = true
	for _, w := range waits {
		if slices.Contains(w.VMs, r.VM.ID) {
			r.WaitsFor = w.For
			r.Reason = w.Reason
			r.NeedsRequest = w.NeedsRequest || w.For == ForOrder
		}
	}
}

// noteSilence gives a VM without a wait of its own that of its whole host.
func (r *VMReport) noteSilence(loss Loss) {
	isSilent := (loss.Open && loss.Down == 0) || slices.Contains(loss.Unreachable, r.VM.ID)
	if r.WaitsFor == "" && isSilent {
		r.WaitsFor = ForProof
		r.Reason = cmp.Or(loss.Obstacle, "its host is silent, and is not proven off yet")
	}
}

// Fact is one line about a VM.
type Fact struct{ Name, Text string }

// Facts returns the report for people.
func (r VMReport) Facts() []Fact {
	vm := r.VM
	facts := []Fact{{"In OpenNebula", vm.State}}
	if vm.Host != "" {
		facts[0].Text += " on " + shortName(vm.Host)
	}
	switch {
	case r.IsDown && r.WaitsFor == "":
		facts = append(facts, Fact{"Now", "down. keepone is starting it"})
	case r.IsDown && r.WaitsFor == ForProof:
		facts = append(facts, Fact{"Now", "may be down: " + r.Reason})
	case r.IsDown:
		facts = append(facts, Fact{"Now", "down: " + r.Reason})
	default:
		facts = append(facts, r.protectionFacts()...)
	}
	if r.NeedsRequest {
		facts = append(facts, Fact{"Next", fmt.Sprintf("`keepone vm start %d` starts it now", vm.ID)})
	}
	if r.BreaksRule {
		facts = append(facts, Fact{"VM group", "it breaks a soft rule on this host. keepone migrates it when another host fits"})
	}
	if r.Home != "" {
		facts = append(facts, Fact{"Home", fmt.Sprintf("keepone has moved it from %s. `keepone vm return %s` migrates it back", shortName(r.Home), shell.QuoteIfNeeded(r.Home))})
	}
	for _, restart := range slices.Backward(r.Restarts) {
		facts = append(facts, Fact{"Restarted", restart.text()})
	}
	if len(r.Restarts) == 0 {
		facts = append(facts, Fact{"Restarted", "keepone remembers no restart"})
	}
	return facts
}

// protectionFacts says what would become of a VM that is not down.
func (r VMReport) protectionFacts() []Fact {
	vm := r.VM
	outcome := func(target string) string {
		if target == "" {
			return "it stays down"
		}
		return "it restarts on " + shortName(target)
	}
	facts := []Fact{{"Protection", string(vm.Protection)}}
	if vm.Protection != ProtectionNotRunning && vm.Protection != ProtectionUnknown {
		facts = append(facts, Fact{"Power loss", outcome(cmp.Or(vm.Target, vm.UnpluggedTarget))}, Fact{"Pulled plug", outcome(vm.UnpluggedTarget)})
	}
	if vm.Protection == ProtectionExcluded {
		facts = append(facts, Fact{"Because", "its template has KEEPONE_RESTART = no"})
	}
	for _, reason := range vm.Reasons {
		facts = append(facts, Fact{"Because", reason.Text})
		if reason.Advice != "" {
			facts = append(facts, Fact{"Next", reason.Advice})
		}
	}
	return facts
}

func (r Restart) text() string {
	from := shortName(r.From)
	cause := map[RestartCause]string{AfterLoss: "after the loss of " + from, AfterCrash: "after a crash on " + from, OnRequest: "on request"}
	return fmt.Sprintf("%s on %s, %s", r.Time.Local().Format(time.DateTime), shortName(r.To), cause[r.Cause])
}

// VMReportText writes the report.
func VMReportText(w io.Writer, r VMReport, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	p.Line("VM %s (%d) of %s", shortName(r.VM.Name), r.VM.ID, r.VM.Service)
	for _, fact := range r.Facts() {
		label := fmt.Sprintf("  %-15s", fact.Name+":")
		p.Wrap(label, strings.Repeat(" ", len(label)), fact.Text, 0)
	}
	return p.Print(w)
}
