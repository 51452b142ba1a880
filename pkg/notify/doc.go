// Package notify turns the replicated history into short messages for people. The leader sends them
// to the targets in the cluster document. A message is delivered when the target has accepted it and
// that is committed. If the leader is lost before, the next one sends the message again, so each event
// is delivered at least once.
//
// This package also has the requests and the part of a status. Below it:
//
//	sender    the part in keeponed
//	notifier  runs keepone-notify, which alone talks to a target
//
// No decision about a service depends on a message. A change of what is sent, or when, needs a test that
// prints the messages of a scenario.
package notify
