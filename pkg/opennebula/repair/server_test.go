package repair

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
)

// newServer returns a server that handles its requests.
func newServer(daemon *access.Daemon) *Server {
	fencer := hostfence.NewServer(daemon, access.StorageFences{}, hostfence.Ceph{Ask: accesstest.AskNoCeph, LockedImages: accesstest.NoLockedImages}, hostfence.Guards{})
	s := NewServer(daemon, fencer)
	daemon.Handle()
	s.Fencer.Handle()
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
