// Package notify turns the replicated history into short messages for people. The leader sends them
// to the targets in the cluster document. A message is delivered when the target has accepted it and
// that is committed. If the leader is lost before, the next one sends the message again, so each event
// is delivered at least once.
//
// The way from the history to a target:
//
//	collect*.go   which events and outages get a note, from history.Decode and outage.Derive
//	text_*.go     the severity and the wording of each note
//	note.go       how similar notes are merged
//	message.go    one message for all notes, and when it may be sent
//	notify.go     the leader's loop, with retries
//	delivery.go   what each target has received, and its quota
//
// The files incident*.go group the same notes by their cause, for the web page and `keepone history --incidents`.
//
// This package also contains the requests and its part of the status. Package daemon is the part in keeponed. Only the
// program keepone-notify connects to a target (notifier.go).
//
// No decision about a service depends on a message. A change of what is sent, or when, needs a test that
// prints the messages of a scenario.
//
// # Messages
//
// A message begins with its worst line, because a lock screen shows only two. Its steps are those of `keepone status`, and error texts
// come last. Services or hosts with one cause share a line. After an operator's order, a service counts as down after two minutes
// instead of 30 seconds. pkg/notify/testdata/bad-night.txtar shows the messages of a series of failures.
//
// The limits of the delivery:
//
//   - Delay of a message: Until nothing has happened for 5 s, and at most 30 s.
//   - Messages to one target: 20 per hour: a burst of 8, at least 10 s apart, then one every 5 minutes. Two of the 8 are reserved for
//     critical events.
//   - Messages of severity `info`: Counted separately: a burst of 6, then one every 5 minutes.
//   - The end of a critical problem that the target knows: Sent after 1 s, regardless of these limits.
//   - Events in one message: The seven most serious and newest are named, and the rest are counted.
//   - One attempt: 25 s.
//   - Retry: After 10 s, doubling up to 15 minutes. A successful `keepone notify test` on the leader retries at once.
//   - Targets that are served at a time: Four.
//
// Each event is delivered at least once. A repetition has the same `event` in a webhook, the same Message-ID in a mail and the same
// transaction ID in Matrix, unless something new has happened. A target has one recipient, because one recipient's refusal would
// otherwise repeat the message to all. Mail logs in with PLAIN or LOGIN. The node greets with its host name, and appends the domain of
// `from` if the name has none. Errors and logs never contain a part of a URL.
package notify
