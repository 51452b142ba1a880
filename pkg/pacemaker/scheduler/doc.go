// Package scheduler asks Pacemaker's own scheduler what it would do. It runs crm_simulate on copies of the CIB, and so
// contains none of Pacemaker's rules. It finds the cause of an outcome by experiment too: it removes settings from the
// copy until the outcome changes.
//
//	scheduler.go  one question to the scheduler, and its outcome
//	cause.go      the settings that prevent an outcome
//	forecast.go   the loss of each node
//	request.go    an operator's request
//	check.go      whether a configuration recovers from failures
//
// # Predictions
//
// keepone contains none of Pacemaker's rules. It runs `crm_simulate` on copies of the live CIB, until the scheduler starts and stops
// nothing more.
//
// Each question has an experiment:
//
//   - What follows the loss of a node? The node fails, without a quorum if the votes in `corosync-quorumtool` say so.
//   - Which nodes could take over? The holder fails, and each node that the scheduler chooses leaves in turn.
//   - Would a request be carried out? The request's own command changes the copy.
//   - What is in the way? Constraints, restricting options and failure counts are removed by halves, until the smallest set is found
//     whose removal changes the outcome.
//   - Does the configuration recover? All nodes are online and eligible. Each monitor fails in turn, and then the holder.
//
// The scheduler takes every fence for a success. keepone therefore also requires a usable fence device for the lost node, and no other
// node that waits for a fence. It adds the promotion scores that a started `rbd` agent would publish.
//
// A node makes a forecast in the background when a status needs one, and keeps it for the CIB's version, the votes and the cluster
// document. With a date in a rule it expires after 30 s. No loss is predicted while a service is starting or stopping, so that the
// forecast does not slow down a failover.
package scheduler
