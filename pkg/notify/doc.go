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
package notify
