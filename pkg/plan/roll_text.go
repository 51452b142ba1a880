package plan

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// This file contains the phrases about a roll that the history, the status and the commands share.

// CommandLine returns the whole command as a shell would need it, on one line.
func (r StartRoll) CommandLine() string {
	var words []string
	for _, word := range r.Command {
		if word != shell.Hidden {
			word = shell.QuoteVisibly(word)
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// Public returns the request as others than its operator may see it: without the arguments of the operator's command.
func (r StartRoll) Public() StartRoll {
	if !r.IsUpgrade() {
		r.Command = shell.HideArguments(r.Command)
	}
	return r
}

// What returns what the roll does on each node. It names only the program of a command.
func (r StartRoll) What() string {
	if len(r.Command) == 0 {
		return "reboot"
	}
	what := "`" + r.Public().CommandLine() + "`"
	if r.IsUpgrade() {
		what = "package upgrade"
	}
	if r.Reboot {
		what += " and reboot"
	}
	return what
}

// stepTexts describes each step of an Evacuation.
var stepTexts = map[Step]string{
	StepCheck:    "checking whether %s may leave",
	StepFlag:     "setting noout for the OSDs of %s",
	StepMoveVMs:  "migrating the virtual machines off %s",
	StepDrain:    "%s is being drained",
	StepStopVMs:  "shutting down the VMs that can't leave %s",
	StepCommand:  "running the command on %s",
	StepReboot:   "%s is rebooting",
	StepWait:     "waiting until %s has recovered",
	StepUndrain:  "undraining %s",
	StepStartVMs: "starting the VMs of %s again",
	StepOff:      "%s is powering off",
	StepAsleep:   "%s is powered off",
	StepWake:     "%s is being powered on",
}

// Doing describes the node's current step.
func (a Evacuation) Doing() string {
	text := fmt.Sprintf("%s is at the step %q of a later version of keepone", a.Node, a.Step)
	if format, known := stepTexts[a.Step]; known {
		text = fmt.Sprintf(format, a.Node)
	}
	if a.Waits != "" {
		text += ": " + a.Waits
	}
	return text
}

// Progress describes the progress of the roll in one line.
func (r Roll) Progress() string {
	if r.Ended != "" {
		return r.Ended
	}
	headline, detail := r.progress()
	return headline + ": " + detail
}

// HaltEvent returns the event about a roll that has just halted.
func (r Roll) HaltEvent() core.Event {
	headline, detail := r.progress()
	if r.Stopping != "" {
		return history.New(history.RollStopOrdered, headline, detail)
	}
	return history.New(history.RollHalted, headline, detail)
}

// progress describes the progress of an active roll, and what it does or waits for.
func (r Roll) progress() (headline, detail string) {
	switch {
	case r.Stopping != "":
		return "the roll is being stopped", r.Doing()
	case r.Halted == "":
		return fmt.Sprintf("node %d of %d", len(r.Done)+1, r.NodeCount()), r.Doing()
	}
	detail = r.Halted
	if len(r.StoppedVMs) > 0 {
		detail += fmt.Sprintf(". It starts %s again after a resume or a stop", VMsText(r.StoppedIDs()))
	}
	return fmt.Sprintf("%s at %s", core.RollHalted, r.Node), detail
}

// NodeCount returns the number of nodes of a roll that is not complete.
func (r Roll) NodeCount() int { return len(r.Done) + 1 + len(r.Left) }

// VMsText returns "VM 7", or "the VMs 7 and 9".
func VMsText(ids []int) string {
	const most = 20
	var words []string
	for _, id := range ids[:min(len(ids), most)] {
		words = append(words, strconv.Itoa(id))
	}
	if len(ids) > most {
		words = append(words, fmt.Sprintf("%d more", len(ids)-most))
	}
	if len(ids) == 1 {
		return "VM " + words[0]
	}
	return "the VMs " + phrase.Enumerate(words, "and")
}

// printCommand adds what the roll does on each node. A command has a line of its own, so that it can be copied.
func printCommand(p *terminal.Printer, r StartRoll) {
	const ifRequired = "A node reboots if it then has a new kernel or /run/reboot-required."
	reboot := ifRequired
	if r.Reboot {
		reboot = "Each node reboots afterwards."
	}
	switch {
	case len(r.Command) == 0:
		p.Line("The roll reboots each node.")
	case r.IsUpgrade():
		p.Wrap("", "", "The roll upgrades the packages of each node with apt, and keeps changed configuration files. "+reboot, 0)
	default:
		p.Line("The roll runs this command as root on each node:")
		p.Line("  %s", r.CommandLine())
		p.Wrap("", "", reboot, 0)
	}
}
