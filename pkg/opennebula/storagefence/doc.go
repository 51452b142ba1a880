// Package storagefence cuts a silent KVM host off from Ceph, so that its VMs can start elsewhere although no fence device
// responds, and releases the host when it is back. docs/dev/decisions/0040-storage-fence.md explains the design.
//
//	storagefence.go  what the package works with, and the commit of a step
//	fence.go         on the front-end's holder: checks for signs of life, and adds the blocklist entries
//	coverage.go      decides which VMs the entries keep from writing
//	forecast.go      applies that rule in advance
//	reassigned.go    spares a machine that has got the address of a fenced host
//	release.go       destroys the old copies on a host that is back, and removes the entries
//	unrecorded.go    finds the entries for which State has no fence
//	announce.go      directs the switches to the VMs that have moved
//	addresses.go     finds the addresses of a host in advance
//	keeper.go        the loop that runs the last four on every node
//
// A fence goes through the steps of opennebula.FenceStep. Each commit requires the row to be unchanged, so a fence and a
// release of the same host exclude each other.
//
// docs/dev/decisions/0040-storage-fence.md describes the steps. keepone fences a host only if at least one of its VMs can then start
// elsewhere, and otherwise checks again every 20 seconds. If the front-end failed together with the host, the checks begin when
// OpenNebula responds again.
//
// On release, a node destroys its old copies itself, while the front-end logs in to a standalone host. A host that reaches Ceph but no
// node also destroys them: a node within about 5 seconds, and a standalone host within about 10, through `keepone-host-ceph.service`.
// A VM with disks in another Ceph cluster is destroyed too, because libvirt does not show which cluster a disk is in. A VM with a TPM
// is spared, because libvirt would delete the TPM's state, and the status names it for a day.
package storagefence
