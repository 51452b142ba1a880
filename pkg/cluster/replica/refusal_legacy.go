package replica

import "strings"

// Versions without proposalAnswer.Refusal send only the text of the leader's error, such as
//
//	propose SetRow: refused: apply SetRow: row "k" of table t has changed: stale: the grant, fence or version has changed meanwhile
//
// During a rolling upgrade that text is a wire format in both directions: this version parses it in the response of an
// older leader, and an older follower parses it in ours. The constants are what those versions use, so they must not
// follow a rewording of core's errors.
const (
	legacyApplyPrefix = "apply " // followed by the kind of the command, a colon and core's reason
	legacyStaleSuffix = "stale: the grant, fence or version has changed meanwhile"
)

// parseLegacyRefusal returns the facts in the text of an older leader's refusal.
func parseLegacyRefusal(text string) *refusal {
	var facts refusal
	if strings.HasSuffix(text, legacyStaleSuffix) {
		facts.Cause = causeStale
	}
	if _, kindAndReason, found := strings.Cut(text, legacyApplyPrefix); found {
		_, facts.CoreReason, _ = strings.Cut(kindAndReason, ": ")
	}
	return &facts
}
