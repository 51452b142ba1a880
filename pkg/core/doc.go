// Package core decides which node runs each service, and when a node is fenced. It is pure: it reads
// no clock, does no I/O, starts no goroutine and does not log. Equal arguments give equal results in
// equal order.
//
// State is what the cluster has committed (state.go). Apply changes it by a Command (apply.go,
// command.go). View is what the leader observes (view.go). Decide returns the commands that the
// leader should commit next (decide.go). Check verifies the guarantees I1 to I4 a second time
// (check.go). Features keep their data in tables, whose values this package does not read (table.go).
//
// Do not change any of these without a scenario in test/scenario that shows the difference:
//
//   - when a grant is given or ends, and whether its lease is renewed (I1, I4, I5)
//   - how an epoch rises (I2)
//   - when a node is fenced or powered off, and which proofs are accepted (I3)
//
// Members of two versions apply the same log during an upgrade. So a new command, a new field or
// another result of Apply needs a new level (level.go). The names of commands and fields are stored:
// read docs/formats.md before you rename one.
package core
