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
package status
