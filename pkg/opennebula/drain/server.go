// Package drain migrates the VMs of a node that is drained, and returns its host to use afterwards. It also migrates VMs
// back, predicts which VMs can't migrate, and makes a planned move of the front-end wait for OpenNebula's operations.
package drain

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// Server drains hosts for the front-ends of one node.
type Server struct {
	*access.Daemon
	// ListForeign returns the domains of this node that OpenNebula has not created.
	ListForeign func(context.Context) ([]string, error)

	evacuations evacuationRecords
	undrains    undrains
}

// NewServer returns the drains of one daemon.
func NewServer(daemon *access.Daemon, listForeign func(context.Context) ([]string, error)) *Server {
	return &Server{Daemon: daemon, ListForeign: listForeign}
}

// Handle adds drains and their predictions to the server of requests.
func (s *Server) Handle() {
	s.RemovalChecks = append(s.RemovalChecks, s.checkRemoval)
	s.Remarks = append(s.Remarks, s.remark)
	s.Quiesce = s.awaitOperations
	requests.Handle(s.Server, opennebula.MethodMoveVMs, rpc.AccessChange, s.moveVMs)
	requests.Handle(s.Server, opennebula.MethodReturnHost, rpc.AccessChange, s.returnHost)
	requests.Handle(s.Server, opennebula.MethodDomains, rpc.AccessChange, s.allDomains)
	requests.Handle(s.Server, opennebula.MethodPredictMigration, rpc.AccessChange, s.predictMigration)
	requests.Handle(s.Server, opennebula.MethodReturnVMs, rpc.AccessChange, s.returnVMs)
	requests.HandleWork(s.Server, workReturnVMs, s.returnVMsHere)
	requests.HandleWork(s.Server, workCountVMs, s.countVMsHere)
	requests.HandleWork(s.Server, workListOperations, s.listOperationsHere)
	requests.HandleWork(s.Server, workMoveVMs, s.moveVMsHere)
	requests.HandleWork(s.Server, workEnableHost, s.enableHostHere)
	requests.HandleWork(s.Server, workAllDomains, s.allDomainsHere)
	requests.HandleWork(s.Server, workPredictMigration, s.predictMigrationHere)
}
