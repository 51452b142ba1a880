// Package status turns a snapshot of the cluster into a status: what is wrong, why, and what to do. It depends only on
// its arguments, and prints nothing. Package status/report exports its types, and renders them.
//
//	status.go, state.go  the nodes and services
//	tolerance.go         whether the cluster can lose a machine
//	*problems.go         the problems, as findings
//	feature.go, alert.go what a feature can add
//	card.go, causes.go   the problems grouped by cause
package status
