// Package requests carries out what operators ask for. A source, such as the local socket, passes a
// request and its caller to the Server. The Server checks the request, commits it, follows it in
// State until it is answered, and reports progress meanwhile.
//
// request.go is the path of every request for a service or a node. pacemaker.go has the steps that
// it takes where Pacemaker manages the cluster.
package requests

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/pki"
)

// followEvery is how often a request that waits looks at State again even if it has not changed.
const followEvery = time.Second

// Cluster is the replicated State, and the way to change it.
type Cluster interface {
	State() core.State
	Watch() (core.State, <-chan struct{}) // the channel is closed when there is a newer State
	Leader() core.NodeName                // empty: none is known
	Now() core.Time
	Propose(context.Context, core.Command) (core.Outcome, error)
}

// Keys seal the secrets of a cluster document and make join tokens.
type Keys interface {
	Seal(text string) (string, error)
	Unseal(sealed string) (string, error)
	NewToken() pki.Token
	WebCA() ([]byte, error) // PEM
}

// Server carries out requests on one node.
type Server struct {
	Node      core.NodeName
	Cluster   Cluster
	Keys      Keys
	Pacemaker Pacemaker
	Volumes   Volumes
	Rehearse  Rehearse
	// DrillRestore carries out a restore drill on this node.
	DrillRestore DrillRestore
	// RunCommand runs an operator's command in the container of a service on this node.
	RunCommand RunCommand
	Targets    Targets // of notifications
	FrontEnds  FrontEnds
	Log        *slog.Logger

	Port uint16 // of the members' node protocol, for invitations

	// Started is when this daemon started. Current is closed once State has all that was committed
	// before that. Nil: it has.
	Started time.Time
	Current <-chan struct{}
	// Facts returns what the leader sees now, or what this node sees if no leader answers.
	Facts func(context.Context) op.Facts
	// AddLocal adds to the facts what only this node can tell.
	AddLocal func(context.Context, *op.Facts, core.Spec)
	// Token makes the mark by which a request is found in State. It must differ each time.
	Token func() string
	// Go runs f beside its caller, until f returns or the daemon ends.
	Go func(f func(daemon context.Context))
	// Call sends a request to a node by the node protocol.
	Call func(ctx context.Context, node core.NodeName, method string, req, resp any) error

	// Ceph returns what Ceph says about its layout.
	Ceph func(context.Context) (op.Ceph, error)
	// IsOff reads the BMC of a node or host, and returns whether it reports off.
	IsOff func(context.Context, core.NodeName) (bool, error)
	// ListVMs returns the VMs of OpenNebula that the hypervisor of this node runs.
	ListVMs func(context.Context) ([]libvirt.VM, error)
	// PowerOn switches a node on by its BMC. It returns true if the BMC has confirmed that.
	PowerOn func(context.Context, core.NodeName) bool

	jobs     jobs       // work that this node does as a holder
	growing  sync.Mutex // held while this node grows a volume
	drilling sync.Mutex // held during a drill of the web page
	repairs  repairs

	settingUp  sync.Mutex // held while this node changes a front-end's setup
	hostFences hostFences // requested by front-ends here
}

// Caller is the person or program that asks.
type Caller struct {
	Name   string // for the history
	Access api.Access
}

// Handler answers one method. It may send any number of progress lines before it returns the
// answer. ctx ends when the caller hangs up or the daemon ends.
type Handler func(ctx context.Context, c Caller, body json.RawMessage, send func(any) error) (any, error)

// method is one kind of request.
type method struct {
	needs  api.Access
	handle Handler
}

func (s *Server) methods() map[string]method {
	return map[string]method{
		op.MethodSnapshot:    {api.AccessRead, s.snapshot},
		op.MethodRequest:     {api.AccessChange, typed(s.Do)},
		op.MethodConfig:      {api.AccessRead, s.document},
		op.MethodConfigCheck: {api.AccessRead, typed(s.checkDocument)},
		op.MethodConfigApply: {api.AccessChange, typed(s.applyDocument)},
		op.MethodToken:       {api.AccessChange, typed(s.token)},
		op.MethodLeave:       {api.AccessChange, typed(s.leave)},
		op.MethodVolume:      {api.AccessChange, typed(s.changeVolume)},
		op.MethodBackup:      {api.AccessChange, typed(s.backup)},
		op.MethodVolumeGrow:  {api.AccessChange, typed(s.growVolume)},

		op.MethodTakeSnapshot:  {api.AccessChange, typed(s.volumeSnapshot)},
		op.MethodListSnapshots: {api.AccessRead, typed(s.volumeSnapshots)},
		op.MethodRollback:      {api.AccessChange, typed(s.volumeRollback)},

		op.MethodRehearse: {api.AccessChange, typed(s.rehearse)},
		op.MethodUpgrade:  {api.AccessChange, typed(s.upgrade)},

		op.MethodDrillRestore: {api.AccessChange, typed(s.drillRestore)},

		op.MethodAddWebToken:    {api.AccessChange, typed(s.addWebToken)},
		op.MethodListWebTokens:  {api.AccessRead, typed(s.listWebTokens)},
		op.MethodRevokeWebToken: {api.AccessChange, typed(s.revokeWebToken)},
		op.MethodWebCA:          {api.AccessRead, typed(s.webCA)},
		op.MethodNotifyTest:     {api.AccessChange, typed(s.notifyTest)},
		op.MethodReconcile:      {api.AccessChange, typed(s.reconcile)},
		op.MethodGuests:         {api.AccessChange, typed(s.moveGuests)},

		op.MethodOpenNebulaSetup: {api.AccessChange, typed(s.setUpFrontEnd)},
		op.MethodOpenNebulaCheck: {api.AccessRead, typed(s.checkFrontEnd)},
	}
}

// holderWorks has the work that only a service's holder can do.
func (s *Server) holderWorks() map[string]holderWork {
	return map[string]holderWork{
		workGrow:           onHolder(s.growHere),
		workSnapshot:       onHolder(s.takeSnapshot),
		workRollback:       onHolder(s.rolledBack),
		workRehearse:       onHolder(s.rehearseHere),
		workDrillRestore:   onHolder(s.drillRestoreHere),
		workCommand:        onHolder(s.commandHere),
		workBackup:         onHolder(s.backupHere),
		workBackupSnapshot: onHolder(s.takeForBackup),
		workReconcile:      onHolder(s.reconcileHere),
		workListVMs:        onHolder(s.listVMsHere),
		workCountGuests:    onHolder(s.countGuestsHere),
		workMoveGuests:     onHolder(s.moveGuestsHere),
		workEnableHost:     onHolder(s.enableHostHere),
		workFrontEndSetup:  onHolder(s.setUpFrontEndHere),
		workDrivers:        onHolder(s.driversHere),
		workFrontEndCheck:  onHolder(s.checkFrontEndHere),
	}
}

// typed decodes the request before it calls h.
func typed[In, Out any](h func(context.Context, Caller, In, func(any) error) (Out, error)) Handler {
	return func(ctx context.Context, c Caller, body json.RawMessage, send func(any) error) (any, error) {
		var in In
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, api.Refuse("read request: %v", err)
		}
		return h(ctx, c, in, send)
	}
}

// Serve answers one request of any source. It refuses a caller without the access that the method
// needs. After a start of the daemon it first waits for the newest State.
func (s *Server) Serve(ctx context.Context, c Caller, name string, body json.RawMessage, send func(any) error) (any, error) {
	m, known := s.methods()[name]
	switch {
	case !known:
		return nil, api.Refuse("unknown request %q: the program that asks and keeponed have different versions", name)
	case c.Access < m.needs:
		return nil, api.Refuse("%s changes the cluster, and %s may only read: ask as root", name, c.Name)
	}
	if name != op.MethodSnapshot { // it waits for less, because it shows how old State is
		s.AwaitCurrent(ctx)
	}
	return m.handle(ctx, c, body, send)
}

// ServeLocal adds all methods to the daemon's socket.
func (s *Server) ServeLocal(local *api.Local) {
	for name, m := range s.methods() {
		local.Handle(name, m.needs, func(ctx context.Context, c api.Caller, body json.RawMessage, send func(any) error) (any, error) {
			return s.Serve(ctx, Caller{Name: c.Name(), Access: c.Access}, name, body, send)
		})
	}
}
