package opennebula

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// addProblems reports all VMs of the host that are down as one problem, with their reasons and one advice.
func (h LostHost) addProblems(now core.Time, list *status.Problems) {
	switch {
	case h.Down > 0:
		list.Add(h.downProblem(now))
	case h.Obstacle != "":
		f := h.newFinding()
		f.Title = status.Its("recovery is blocked")
		f.Cause = h.Obstacle
		f.Steps = []string{h.loss.Advice}
		f.NeedsConfirmation = h.loss.NeedsConfirmation
		list.AddAs(status.RankMinor, f)
	}
	if h.Open && h.loss.Uncut != "" {
		list.Add(status.Finding{
			Kind: kindLocks, Subject: status.AboutHost(h.Name),
			Title: status.Fact("the first write of its VMs waited for up to 30 s, because their locks in Ceph were not broken"),
			Cause: h.loss.Uncut,
			Steps: []string{fmt.Sprintf("`keepone opennebula setup %s` checks the permissions", h.Service)},
		})
	}
}

// explainsAbsence reports whether keepone is still restarting the host's VMs, or their problem says what to do about the host.
func (h LostHost) explainsAbsence() bool {
	if h.Down == 0 || h.awaitsComparison {
		return false
	}
	advisesPowerOn := h.waitsFor(ForProof) || h.waitsFor(ForHost) || h.waitsFor(ForCapacity)
	return len(h.Waits) == 0 || h.loss.WaitsOnlyForOrder() || advisesPowerOn
}

func (h LostHost) newFinding() status.Finding {
	return status.Finding{Kind: status.KindVMs, Subject: status.AboutHost(h.Name), Mutable: true}
}

// downProblem returns the finding for the VMs that do not run again yet.
func (h LostHost) downProblem(now core.Time) status.Finding {
	f := h.newFinding()
	f.Title = status.Complete("%s", DownText(h.Down, h.DownNames(), h.MayRun()))
	f.Variant = "down"
	f.Pressing = true
	f.FollowsLoss = true
	if h.awaitsComparison {
		f.Cause = "keepone restarts no VM until it has compared the older database with the hosts"
		f.Steps = []string{fmt.Sprintf("`keepone opennebula reconcile %s` shows what the comparison waits for", h.Service)}
		return f
	}
	f.NeedsConfirmation = h.loss.NeedsConfirmation || (h.isNode && h.waitsFor(ForProof))

	var causes []string
	if h.Obstacle != "" {
		causes = append(causes, h.Obstacle)
		f.Wait = h.loss.MayPass && len(h.Waits) == 0
		if f.Wait {
			f.Steps = append(f.Steps, "wait: "+h.Name+" may respond again by itself")
		}
		f.Steps = append(f.Steps, h.loss.Advice)
	}
	for _, w := range h.Waits {
		causes = append(causes, w.Text())
	}
	f.Steps = append(f.Steps, h.waitAdvice()...)
	f.MayPass = h.awaitsOnlySilentHosts
	isStarting := h.Obstacle == "" && len(h.loss.StartingVMs()) > 0
	isSlow := h.loss.Times.Answered != 0 && h.loss.IsSlow(now)
	switch {
	case isStarting && (isSlow || !h.Open):
		causes = append(causes, h.notStartedYet())
		f.Steps = append(f.Steps, "`onevm list` in the front-end shows their states, and /var/log/one/ID.log there what each one waits for")
	case len(f.Steps) > 0:
	case h.loss.Down == 0:
		f.Wait = true
		f.Steps = []string{fmt.Sprintf("wait: keepone restarts %s on another host as soon as %s is certainly off", itOrThem(h.Down), h.Name)}
	default:
		f.Wait = true
		f.Steps = []string{"wait: keepone is restarting " + itOrThem(h.Down)}
	}
	f.Mutable = !f.Wait // the cards of many hosts are then folded into one
	f.Cause = strings.Join(causes, ". ")
	if h.Running > 0 {
		f.Effect = h.restartedText()
	}
	return f
}

// notStartedYet names the VMs that OpenNebula is slow to start, unless the title names the same ones.
func (h LostHost) notStartedYet() string {
	if len(h.loss.StartingVMs()) < h.Down {
		return h.loss.notStartedYet()
	}
	return "OpenNebula has not started " + phrase.Plural(h.Down, "this VM", "these VMs") + " yet"
}

// DownText returns a headline such as "2 VMs are down: db1, mail". names may be shorter than count. mayRun means that their
// host is not proven off.
func DownText(count int, names []string, mayRun bool) string {
	text := fmt.Sprintf("%d %s down", count, phrase.Plural(count, "VM is", "VMs are"))
	if mayRun {
		text = fmt.Sprintf("%d %s may be down", count, phrase.Plural(count, "VM", "VMs"))
	}
	if len(names) == 0 {
		return text
	}
	return text + ": " + listNames(names[:min(len(names), maxNames)], count)
}

// DownNames returns the names of the first VMs that are down.
func (h LostHost) DownNames() []string {
	var names []string
	for _, w := range h.Waits {
		names = append(names, w.Names...)
	}
	return append(names, h.loss.Names...)
}

// IsUnfinished reports whether the host is not back in use, or one of its VMs is still down.
func (h LostHost) IsUnfinished() bool { return h.loss.IsUnfinished() }

// MayRun reports whether the VMs that count as down may still be running, because their host is not proven off.
func (h LostHost) MayRun() bool { return h.isOnlySilent() || h.waitsFor(ForProof) }

func (h LostHost) isOnlySilent() bool {
	return (h.Open && h.loss.Down == 0) || len(h.loss.Unreachable) > 0
}

// restartedText names the VMs that run again.
func (h LostHost) restartedText() string {
	return "keepone has restarted " + nameVMs(h.loss.RunningNames, h.Running)
}

func (h LostHost) waitsFor(kind WaitsFor) bool {
	return slices.ContainsFunc(h.Waits, func(w Wait) bool { return w.For == kind })
}

// waitAdvice returns what an operator can do about the VMs that can't start now. The return of their host helps most of
// them, so that step comes once.
func (h LostHost) waitAdvice() []string {
	var steps []string
	them := itOrThem(h.Down)
	powerOn := status.WithPowerOn("power "+h.Name+" on", h.Name, h.canPowerOn)
	switch {
	case h.waitsFor(ForProof): // its devices do not respond, so keepone can't power it on
		steps = append(steps, fmt.Sprintf("power %s on, or make sure that it is off and run `keepone fence confirm %[1]s`. "+
			"A switched PDU as a second fence device would protect such VMs", h.Name))
	case h.waitsFor(ForHost) && h.waitsFor(ForCapacity):
		steps = append(steps, powerOn+". keepone then starts them", "If that is not possible, make room on another host for the VMs that lack capacity")
	case h.waitsFor(ForHost):
		steps = append(steps, fmt.Sprintf("%s. keepone then starts %s there", powerOn, them))
	case h.waitsFor(ForCapacity):
		steps = append(steps, fmt.Sprintf("make room on another host, or %s. keepone then starts %s", powerOn, them))
	}
	needsOperator := func(w Wait) bool {
		return !w.NeedsRequest && !slices.Contains([]WaitsFor{ForProof, ForHost, ForCapacity, ForOrder}, w.For)
	}
	steps = append(steps, requestAdvice(h.Waits)...)
	if at := slices.IndexFunc(h.Waits, needsOperator); at >= 0 {
		// A start by hand can be the very thing that destroys a disk, so this advises none.
		steps = append(steps, fmt.Sprintf("`keepone opennebula reconcile %s` says what to check before the VM is started, and `onevm show %d` shows details. "+
			"If it is to stay off, set KEEPONE_RESTART = no in its template", h.Service, h.Waits[at].VMs[0]))
	}
	return steps
}

// requestAdvice returns the step for the VMs that wait only because keepone is cautious, if there are any.
func requestAdvice(waits []Wait) []string {
	const most = 5
	var ids []string
	for _, w := range waits {
		for _, vm := range w.VMs {
			if w.NeedsRequest && len(ids) < most {
				ids = append(ids, strconv.Itoa(vm))
			}
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("`keepone vm show %s` shows the last restarts. When you have checked the cause, run `keepone vm start %s`", ids[0], strings.Join(ids, " "))}
}

func itOrThem(count int) string { return phrase.Plural(count, "it", "them") }

// printRestarts writes what has become of the VMs of each lost host.
func printRestarts(p *terminal.Printer, s status.Status) {
	for _, h := range LostHosts.Of(s.Extra) {
		switch {
		case h.Text == "":
		case h.Down == 0 && len(h.loss.RunningNames) > 0:
			p.Wrap("", "  ", h.Text+": "+listNames(h.loss.RunningNames, h.Running)+".", 0)
		default:
			p.Wrap("", "  ", h.Text+".", 0)
		}
	}
}
