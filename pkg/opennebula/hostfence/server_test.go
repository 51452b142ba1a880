package hostfence

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// newServer returns a server that handles its requests.
func newServer(daemon *access.Daemon) *Server {
	s := NewServer(daemon, access.StorageFences{}, Ceph{Ask: accesstest.AskNoCeph, LockedImages: accesstest.NoLockedImages}, Guards{})
	daemon.Handle()
	s.Handle()
	return s
}

// newCloud returns a server for accesstest.NewDaemon.
func newCloud(t *testing.T, reconcile string) (*Server, *accesstest.Cluster, *accesstest.Oned) {
	t.Helper()
	daemon, cluster, cloud := accesstest.NewDaemon(t, reconcile)
	return newServer(daemon), cluster, cloud
}

// front returns the server of a node, whose BMCs report what the test wants.
func front(l *accesstest.Led, node core.NodeName, off bool, power error) *Server {
	return newServer(l.DaemonOf(node, off, power))
}
