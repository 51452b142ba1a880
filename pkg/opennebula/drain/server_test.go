package drain

import (
	"context"
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// newServer returns a server that handles its requests.
func newServer(daemon *access.Daemon) *Server {
	s := NewServer(daemon, func(context.Context) ([]string, error) { return nil, nil })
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
