// Package assess reports what keepone could do for a cloud in which it is not installed. It only reads, unless it is asked
// for trial starts.
//
//	assess.go  the steps, and the verdict
//	report.go  the result, which is also the JSON output
//	hosts.go   what each KVM host shows about itself
//	ceph.go    whether Ceph survives the loss of each host
//	text.go    the result for people
//
// `keepone assess` runs the forecast and the inspection of `keepone vm list` on an inventory without a cluster (`restart.Unmanaged`),
// and the checks of `keepone adopt --check` without a service. It assumes what an installation provides: a BMC and a storage fence for
// each host, a copy of each file that oneadmin can read, and a front-end that survives. A host that does not respond gets no VM, and
// makes the verdict unknown.
package assess
