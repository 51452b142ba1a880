package storage

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// CephTimeout is the timeout for one request to Ceph. Monitors often need nearly that long to form a new quorum,
// and a longer timeout would delay a failover too much. Only a cluster that was measured to be slower gets more
// time.
const CephTimeout = 5 * time.Second

// Ceph contains the settings for the connection to the cluster.
type Ceph struct {
	Conf    string // ceph.conf
	Keyring string
	User    string // without "client."
	// Monitors is the file with the monitors that Ceph has reported, in addition to those of ceph.conf.
	Monitors string `json:",omitempty"`
	// Timeout is for one request on a control connection. It is at least CephTimeout.
	Timeout time.Duration `json:",omitempty"`

	follows *CephUser // see Following
}

// Volume is a service's RBD image, with its mount point on this node.
type Volume struct {
	Ceph   Ceph
	Spec   core.VolumeSpec
	Mount  string // mount point in the node's own mount namespace
	RunDir string // /run/keepone/services/NAME: fuse mount, sockets, records
}

// LookAt returns where an operator sees why the volume's storage is slow.
func (v Volume) LookAt() string {
	if v.Spec.LUN != "" {
		return "check `multipath -ll` and the kernel's log"
	}
	return "check `ceph status`"
}

// Hangs returns the likely cause of a step that waits for the volume's storage, and what to do.
func (v Volume) Hangs() string {
	storage := "Ceph"
	if v.Spec.LUN != "" {
		storage = "the LUN's target"
	}
	return storage + " hangs, or is very slow; " + v.LookAt()
}

// Rollback is an order in the metadata of an image. The next holder executes it before it maps the image. Once it
// has begun, any later holder completes it.
type Rollback struct {
	To    uint64 // Ceph's number of the snapshot
	Name  string // of that snapshot
	Saved string // name of the snapshot that keeps the state before the rollback
	Begun bool   `json:",omitempty"` // the image may be incomplete, and Saved exists
	// Done is how many objects of the image, from the first one on, are as in the snapshot. An older
	// version ignores it and begins with the first one.
	Done uint64 `json:",omitempty"`
}
