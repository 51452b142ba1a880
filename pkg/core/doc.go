// Package core decides which node runs each service, and when a node is fenced. It is pure: it reads
// no clock, does no I/O, starts no goroutine and does not log. Equal arguments give equal results in
// equal order.
//
// # Where to start
//
// Two functions do the work. On the leader, [Decide] compares the committed [State] with the observed
// [View], and returns the commands to commit next. On every member, [Apply] checks a committed [Command]
// and returns the next State. Safety rests on Apply, which refuses a command that has become unsafe
// since it was decided. [Check] verifies the guarantees I1 to I4 a second time, for tests.
// docs/dev/safety.md lists the guarantees I1 to I11 that the comments cite, and docs/dev/terms.md defines the terms.
//
//	state.go, spec.go, view.go, voters.go          what is committed, configured and observed
//	apply.go, command.go, authority.go             applying a command, and who may propose it
//	grant.go, release.go, lost_clients.go          commands that give and end a grant
//	fences.go, power_off.go, power_on.go           commands of a fence
//	proof*.go, refutation.go, watchdog.go          which proofs count
//	members.go, nodes.go, hosts.go, document.go    members, standalone hosts, the cluster document
//	requests.go, operation.go, maintenance.go      what operators request
//	decide*.go, placement.go, uplink.go            the leader's rules
//	gate*.go, osd_marks.go, shutdowns.go           when a machine may be powered off or cut off
//	manager.go                                     the rules under Pacemaker
//	table.go                                       data of features, which Apply does not interpret
//
// # Changing this package
//
// Do not change any of these without a scenario in test/scenario that shows the difference:
//
//   - when a grant is given or ends, and whether its lease is renewed (I1, I4, I5)
//   - how an epoch increases (I2)
//   - when a node is fenced or powered off, and which proofs are accepted (I3)
//
// Members of two versions apply the same log during an upgrade. A new command, a new field or a
// different result of Apply therefore needs a new level (level.go). The names of commands and fields are
// stored: read docs/dev/formats.md before you rename one.
package core
