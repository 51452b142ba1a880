// Package status turns a snapshot of the cluster into a status: what is wrong, why, and what to do. It depends only on
// its arguments, and prints nothing.
//
//	status.go, state.go  the nodes and services
//	condition.go         what keepone can say about each of them now
//	summary.go           the headline, and whether an operator has to act
//	tolerance.go         whether the cluster can lose a machine
//	*problems.go         the problems, as findings
//	kind.go, finding.go  how a problem is declared, and what a check reports
//	feature.go           what a feature can add
//	card.go, causes.go   the problems grouped by cause
//
// Below it:
//
//	collect  gathers the facts of a snapshot; nothing there is used for a decision
//	doctor   checks whether this node could run each service, and whether each node could be fenced. The simulator runs it
//	report   renders a status and the history, as text and JSON
//	metrics  serves a status to Prometheus
//
// # One cause, one card
//
// A finding can name what it explains. A roll expects its node to be absent, and a shutdown expects the services, the VMs and the
// nodes to stop. Such problems move into the card of their cause, and send no message. They keep their own severity in `problems`,
// because a roll compares that list with its baseline. The VMs of a lost host and the loss itself share one card.
//
// An incident is derived from the history, and is stored before its events leave that. The widest cause gives the title: planned work,
// then a time without a leader, then the loss of a node. Its downtimes begin when users lost the service, so they include the time
// before a leader could notice anything. Only the newest announced shutdown of a node is stored, so its older orderly reboots appear
// as warnings.
//
// pkg/web/page/testdata/night.txt shows the messages of a simulated night beside the page's headline. Its test fails if they
// contradict each other.
package status
