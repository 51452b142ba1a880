package history

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// This file reads the events that have no facts, because a cluster below level 20 has stored them. It never
// changes, and writers are free to reword their events.

// form is one shape of a stored reason. Its pattern consists of literal text and fields in braces, and must
// match the whole reason. A field extends to the first occurrence of the literal text that follows it, and the last
// field extends to the end. Record.setField lists the fields and the values that they accept.
type form struct {
	what    What
	pattern string
}

// anyText accepts every reason. It is the last form of the kinds of event that carry free text.
var anyText = form{FreeText, "{detail}"}

// These reasons imply a fact that no field contains.
const (
	releasedForStop  = "stopped by an operator" // also if the power plan has requested the stop
	powerDrillBegins = "a drill of the orderly stop begins"
	startedInPart    = "the cluster has started only in part"
)

// forms lists the forms that this version writes. The first form that matches is used.
var forms = map[core.EventKind][]form{
	core.EventNode: {
		{NodeBooted, "online: booted"},
		{NodeFenced, "fenced: {detail}"},
		{NodeHeard, "{word} → online: heard"},
		{NodeChanged, "{word} → {state}: {detail}"},
	},
	core.EventMember: {
		{MemberJoined, "joined"},
		{MemberRemoved, "removed"},
	},
	core.EventFence: {
		{ProofAdded, "{proof}: {detail}"},
		{FenceRequested, "fence requested: {detail}"},
		{FenceExtended, "the fence is now for the whole node"},
		{FenceFailed, "fence failed in attempt {attempt}: {detail}"},
		{FenceClosed, "fence closed: {detail}"},
		{PowerOffOrdered, "power-off ordered by {word}: {detail}"},
		{PowerOffOrdered, "power-off ordered by {word}"},
		{PowerOnOrdered, "power-on ordered by {by}"},
		{ProofRefuted, "the proof {word} was wrong, {text}"},
	},
	core.EventGrant: {
		{Granted, "{cause}"},
	},
	core.EventFailed: {
		{LeaseEnded, "stopped: its lease has ended"},
		{StoppedForShutdown, "stopped: this node shuts down"},
		anyText,
	},
	core.EventRelease: {
		{ReleasedByOperator, releasedForStop},
		{ReleasedByOperator, "switchover to {word}"},
		{ReleasedByOperator, "its volume is rolled back"},
		{ReleasedForDrain, "{word} is drained"},
		{ReleasedForManager, "the cluster manager starts it on another node, and no container runs on {word}"},
		{ReleasedForNetwork, "its network is lost on {word}: {detail}"},
		{ReleasedForFailure, "its storage clients were cut off"},
		{ReleasedForFailure, "it is paused, because the leader's acknowledgements do not reach {word}"},
		{ReleasedForFailure, "the start did not finish in time"},
		{ReleasedForFailure, "the start on {word} failed"},
		{ReleasedForFailure, "failed {number} times on {word} within {word}"},
	},
	core.EventSwitchover: {
		{SwitchedOver, "{cause}: answers on {word}"},
	},
	core.EventFailover: {
		{FailoverAfterFence, "{word} was fenced; answers on {word}"},
		{FailoverAfterReboot, "{word} has rebooted; answers on {word}"},
		{FailoverAfterLease, "{word} stopped it when its lease ended; answers on {word}"},
	},
	core.EventOutage: {
		{PauseEnded, "paused for {duration}: {detail}; continues on {word}"},
		{QuorumRestored, "users waited {duration}: {detail}; answers on {word}"},
	},
	core.EventRequest: {
		{RequestMade, "{request} requested by {by}"},
		{RequestAnswered, "{request} {result}: {detail}"},
	},
	core.EventMaintenance: {
		{MaintenanceOn, "on for {duration}, by {by}"},
		{MaintenanceOff, "off"},
	},
	core.EventProblem: {
		{BMCUnusable, "its BMC can't be used to fence it: {detail}"},
		{StorageUnusable, "could not take it now: {detail}"},
		{StorageUnusable, "no node could take it now: {detail}"},
		{NetworkLost, "its network is lost there: {detail}"},
	},
	core.EventResolved: {
		{BMCUsable, "its BMC can be used again"},
		{StorageUsable, "could take it again"},
		{StorageUsable, "it could be taken over again"},
		{NetworkRestored, "its network is back there"},
	},
	core.EventBackup: {
		{BackupFailed, "its backup failed: {detail}"},
		{BackupWorks, "its backups work again"},
	},
	core.EventVolume: {
		{RestoreDrillPassed, "restore drill from {text}, requested by {user}: passed with the backup of {time}"},
		{RestoreDrillPassed, "restore drill from {text}, requested by {user}: passed with the backup of {time}; the restored volume is not removed: {detail}"},
		{RestoreDrillFailed, "restore drill from {text}, requested by {user}: {detail}"},
		{RestoreDrillFailed, "restore drill from {text}"}, // truncated before its result
		anyText,
	},
	core.EventRepair: {
		{RepairOrdered, "{command}: {detail}"},
		anyText,
	},
	// A second sentence explains why VMs are still down. The first one contains only numbers and host names.
	core.EventVMs: {
		{VMsStillDown, "{count} {vms} of {word} {text}. {detail}"},
		{VMsStillDown, "{word} is not back in use in OpenNebula. {detail}"},
		{VMsRunAgain, "{count} {vms} of {word} {text}"},
		{VMsRunAgain, "no VM of {word} waits for a restart any more"},
		{VMsUntouched, "{word} is heard again without a reboot, and its VMs were not touched"},
	},
	core.EventRoll: {
		{RollBegun, "a roll begins: {detail}"},
		{RollNodeDone, "{word} is rolled: {detail}"},
		{RollStopsVMs, "{word} has VMs that can't migrate: {detail}"},
		{RollInterrupts, "the roll has moved the front-end off {word} while it was busy: {detail}"},
		{RollSkipsVMs, "the roll does not start {text}. {detail}"},
		{RollHalted, "the roll has halted at {word}: {detail}"},
		{RollResumed, "the roll is resumed by {text}"},
		{RollStopOrdered, "the roll is being stopped by {by}"},
		{RollStopOrdered, "the roll is being stopped: {detail}"},
		{RollStopped, "the roll was stopped by {by} after {number} of {number} nodes. {detail}"},
		{RollStopped, "the roll was stopped by {by} after {number} of {number} nodes"},
		{RollComplete, "the roll is complete: {detail}"},
	},
	core.EventPower: {
		{OnBattery, "on battery: {detail}"},
		{BatteryLow, "the battery is low: {detail}"},
		{PowerRestored, "power is back: {detail}"},
		{NodeSleeps, "{word} goes to sleep to save the battery"},
		{NodeAwake, "{word} is in use again"},
		{NodeNotAwake, "{word} is down: {detail}"},
		{ShutdownOrdered, "the cluster stops in order: {detail}"},
		{ShutdownOrdered, powerDrillBegins + ": {detail}"},
		{StartOrdered, "the cluster starts: {detail}"},
		{ShutdownFinished, "the cluster is running again: {detail}"},
		{ShutdownFinished, startedInPart + ": {detail}"},
		{ShutdownFinished, "the drill of the orderly stop is complete: {detail}"},
	},

	core.EventStarted:      {anyText},
	core.EventPromoted:     {anyText},
	core.EventRestart:      {anyText},
	core.EventVacated:      {anyText},
	core.EventContained:    {anyText},
	core.EventBlocked:      {anyText},
	core.EventConfig:       {anyText},
	core.EventUpgrade:      {anyText},
	core.EventBlackout:     {anyText},
	core.EventStorageFence: {anyText},
	core.EventDriverFailed: {anyText},
	core.EventDriverWorks:  {anyText},
	core.EventUnmonitored:  {anyText},
	core.EventMonitored:    {anyText},
	core.EventUnprotected:  {anyText},
	core.EventProtected:    {anyText},
	core.EventCrash:        {{VMsCrashed, "{text}"}},
}

// retiredForms lists the forms that only earlier versions wrote.
var retiredForms = map[core.EventKind][]form{
	core.EventFence: {
		{FenceExtended, "fence is now for the whole node"},
		{FenceClosed, "fence moot: {detail}"},
	},
	core.EventRelease: {
		{ReleasedForFailure, "start not answered within its bound"},
	},
	core.EventRequest: {
		{RequestMade, "{request} asked by {by}"},
	},
	core.EventVMs: {
		{VMsStillDown, "{word} stays disabled in OpenNebula. {detail}"},
		{VMsRunAgain, "{word} stays disabled in OpenNebula"},
	},
	core.EventPower: {
		{ShutdownFinished, "the cluster runs again: {detail}"},
	},
}

// silencePattern is the Detail of NodeChanged if the node has stopped sending heartbeats.
const silencePattern = "silent for {duration} on every link{text}"

// decodeReason returns the event with the facts in its reason. What is Unknown if no form matches.
func decodeReason(e core.Event) Record {
	for _, candidates := range [...][]form{retiredForms[e.Kind], forms[e.Kind]} {
		for _, f := range candidates {
			r := Record{Event: e, What: f.what, Summary: e.Reason}
			if r.match(f.pattern, e.Reason) {
				r.addImpliedFacts()
				return r
			}
		}
	}
	return Record{Event: e, What: Unknown, Summary: e.Reason}
}

// match reports whether the whole text matches the pattern, and stores the values of the fields in r.
func (r *Record) match(pattern, text string) bool {
	rest := text
	for {
		literal, afterBrace, hasField := strings.Cut(pattern, "{")
		if !hasField {
			return rest == literal
		}
		if !strings.HasPrefix(rest, literal) {
			return false
		}
		rest = rest[len(literal):]

		var field string
		field, pattern, _ = strings.Cut(afterBrace, "}")
		length := fieldLength(rest, pattern)
		if length < 0 || !r.setField(field, rest[:length]) {
			return false
		}
		if field == "detail" && literal != "" {
			const separator = len(": ") // or ". "
			r.Summary = text[:len(text)-len(rest)-separator]
		}
		rest = rest[length:]
	}
}

// fieldLength returns the length of the field at the start of text, given the pattern that follows the field. The
// result is negative if the text does not fit.
func fieldLength(text, following string) int {
	literal, _, hasMoreFields := strings.Cut(following, "{")
	if hasMoreFields {
		return strings.Index(text, literal)
	}
	return len(text) - len(literal)
}

// setField stores the value of a field, and reports whether the field accepts that value.
func (r *Record) setField(field, value string) bool {
	var err error
	switch field {
	case "text": // free text that is not stored
		return true
	case "detail":
		r.Detail = value
		return true
	case "word": // such as the name of a node
		return isWord(value)
	case "vms":
		return value == "VM" || value == "VMs"
	case "number":
		_, err = strconv.ParseUint(value, 10, 64)
		return err == nil
	case "count":
		r.VMs, err = strconv.Atoi(value)
		return err == nil
	case "attempt":
		r.Attempt, err = strconv.Atoi(value)
		return err == nil
	case "time":
		_, err = time.Parse(time.RFC3339, value)
		return err == nil
	case "duration": // "1m30s" or "0.7 s"
		r.Duration, err = time.ParseDuration(strings.ReplaceAll(value, " ", ""))
		return err == nil
	case "by":
		r.setBy(value)
		return true
	case "user": // like "by", but free text follows: the field must not extend into that text
		r.setBy(value)
		return !strings.Contains(value, ": ")
	case "proof":
		return value != "" && value == string(r.Proof)
	case "state":
		r.State = core.NodeState(value)
		return slices.Contains([]core.NodeState{core.NodeOnline, core.NodeSuspect, core.NodeDown}, r.State)
	case "cause":
		r.Cause = core.Cause(value)
		return slices.Contains([]core.Cause{core.CauseStart, core.CauseSwitchover, core.CauseFailover, core.CauseRelocate}, r.Cause)
	case "request":
		r.RequestKind = core.RequestKind(value)
		return isWord(value)
	case "result":
		r.RequestState = core.RequestState(value)
		return slices.Contains([]core.RequestState{core.RequestDone, core.RequestRefused, core.RequestFailed}, r.RequestState)
	case "command":
		r.command = value
		program, _, _ := strings.Cut(value, " ")
		return program == "onevm" || program == "onehost" || program == "keepone"
	}
	return false
}

func isWord(text string) bool { return text != "" && !strings.Contains(text, " ") }

// addImpliedFacts sets the facts that follow from the form, and that no field contains.
func (r *Record) addImpliedFacts() {
	switch r.What {
	case NodeBooted, NodeHeard:
		r.State = core.NodeOnline
	case NodeFenced:
		r.State = core.NodeFenced
	case ReleasedByOperator:
		if r.Reason == releasedForStop {
			r.RequestKind = core.RequestStop
		}
	case ShutdownOrdered:
		r.Drill = r.Summary == powerDrillBegins
	case ShutdownFinished:
		r.Incomplete = r.Summary == startedInPart
	case NodeChanged:
		var silence Record
		if silence.match(silencePattern, r.Detail) {
			r.Duration = silence.Duration
		}
	}
}

// reasonNamesCommand is RanCommand for an event without facts, which lists its VMs as in "onevm resume 7,9".
func (r Record) reasonNamesCommand(command string) bool {
	lastArgument := strings.LastIndex(command, " ") + 1
	targets, hasSameVerb := strings.CutPrefix(r.command, command[:lastArgument])
	return hasSameVerb && slices.Contains(strings.Split(targets, ","), command[lastArgument:])
}

// alertOfKind is Record.Alert for an event without facts.
func (r Record) alertOfKind() (Alert, bool) {
	a := Alert{Severity: core.SeverityWarning}
	switch r.Kind {
	case core.EventBackup:
		a.Kind, a.Title = "backup", "Backup failed"
		a.Advice = "keepone tries again every 15 minutes. `keepone status` shows the age of the newest backup."
		a.IsOver = r.What == BackupWorks
	case core.EventDriverFailed, core.EventDriverWorks:
		a.Kind, a.Title = "driver", "A driver of OpenNebula can't start"
		a.Advice = "`keepone status` shows how to find the cause."
		a.IsOver = r.Kind == core.EventDriverWorks
	case core.EventUnmonitored, core.EventMonitored:
		a.Kind, a.Title = "monitoring", "OpenNebula does not monitor all hosts"
		a.Advice = fmt.Sprintf("`keepone opennebula setup %s --check` tests each host.", r.Service)
		a.IsOver = r.Kind == core.EventMonitored
	case core.EventUnprotected, core.EventProtected:
		a.Kind, a.Title = "unprotected", "VMs are not protected"
		a.Advice = "`keepone vm list --unprotected` shows what to do. If a VM may stay off after a failure, set KEEPONE_RESTART = no in its template."
		a.IsOver = r.Kind == core.EventProtected
	}
	return a, a.Kind != ""
}
