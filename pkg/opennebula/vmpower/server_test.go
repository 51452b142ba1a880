package vmpower

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
)

// newServer returns a server that handles its requests.
func newServer(daemon *access.Daemon) *Server {
	fencer := hostfence.NewServer(daemon, access.StorageFences{}, hostfence.Ceph{Ask: accesstest.AskNoCeph, LockedImages: accesstest.NoLockedImages}, hostfence.Guards{})
	s := NewServer(daemon, fencer, nil, nil)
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
