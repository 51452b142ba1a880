// Package pacemaker lets Pacemaker manage the cluster: it decides where a service runs, and keepone
// grants, fences and takes over the storage as ever.
//
// This package has the requests of the agents, and the part of a status. Below it:
//
//	daemon     the part in keeponed: responds to the agents, publishes attributes, carries out operators' requests
//	ocf        the resource agent API, and the agents rbd, container and controller
//	relay      how fence_keepone reaches the cluster
//	setup      the configuration that `keepone pacemaker setup` prints and checks
//	cibxml     reads and changes a CIB
//	scheduler  asks Pacemaker's own scheduler for predictions
//
// A stop must work without keeponed (I7), and a start without a committed grant must not (I4). A change of
// what an agent answers needs a scenario with Pacemaker in test/scenario.
package pacemaker
