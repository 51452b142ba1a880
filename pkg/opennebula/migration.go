package opennebula

import "github.com/keepone-ha/keepone/pkg/core"

// MethodDomains returns what the libvirt of a node runs: core.NodeName → Domains. It needs no front-end, and fails if
// libvirt does not respond.
const MethodDomains = "opennebula-domains"

// Domains lists the VMs that have a process on a node.
type Domains struct {
	VMs     []int    // IDs of those that OpenNebula has created, sorted
	Foreign []string // names of all others
}

// MethodPredictMigration predicts which VMs could leave a node now: core.NodeName → Migration. It changes nothing, and
// leaves out the front-ends that an operator has stopped.
const MethodPredictMigration = "opennebula-predict-migration"

// Migration is the prediction for the VMs of one node.
type Migration struct {
	Listed    []int         // the VMs that may have a process on the node according to OpenNebula
	Unmovable []UnmovableVM // those that OpenNebula can't migrate
	Copied    []MigratingVM // those whose disks a migration copies, because they are on the node
}

// MigratingVM identifies a VM of a Migration.
type MigratingVM struct {
	Service core.ServiceName
	ID      int
	Name    string
}

// UnmovableVM is a VM that OpenNebula can't migrate.
type UnmovableVM struct {
	MigratingVM
	Reason    string
	Running   bool // it is in the state RUNNING, so no operation is in progress
	Stoppable bool // OpenNebula accepts its shutdown, now or after the present operation
}
