package repair

import (
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
)

// Server repairs the front-ends of one node.
type Server struct {
	*access.Daemon
	Fencer *hostfence.Server

	repairs repairs
}

// NewServer returns the repairs of one daemon.
func NewServer(daemon *access.Daemon, fencer *hostfence.Server) *Server {
	return &Server{Daemon: daemon, Fencer: fencer}
}

// Handle adds `keepone opennebula reconcile` to the server of requests.
func (s *Server) Handle() {
	requests.Handle(s.Server, opennebula.MethodReconcile, rpc.AccessChange, s.reconcile)
	requests.HandleWork(s.Server, workReconcile, s.reconcileHere)
}
