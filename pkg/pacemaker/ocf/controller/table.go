package controller

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

const long = `
Tells Pacemaker on which nodes keepone can run its services. It runs as an anonymous clone. systemd runs keeponed itself.

Started: keeponed is healthy and its leader responds. For each service it publishes the node attribute keepone-SERVICE. A
location rule lets the service start where this attribute allows it. If keeponed is dead, the monitor fails and the attributes
of services that do not run here are deleted. Running services continue. Order services after this clone with kind=Optional:
a restart of keeponed is no reason to restart them.
`

// The advertised timeouts. They are longer than startWait.
const (
	shortTimeout = 20 * time.Second
	metaTimeout  = 5 * time.Second
)

// agent is one call of the resource agent. Its parameters are filled in before an action is done.
type agent struct {
	grace  ocf.Seconds
	runDir ocf.Path
	socket ocf.Path
	open   func(runDir, socket string) node.Node
}

// New returns the agent, with its table of parameters and actions.
func New(open func(runDir, socket string) node.Node) *ocf.Agent {
	a := &agent{open: open}
	return &ocf.Agent{
		Name: "controller", Version: version.Version, Short: "tells Pacemaker where keepone can run services", Long: long,
		Params: []ocf.Param{
			{
				Name: "grace", Default: "15", Value: &a.grace,
				Short: "Seconds without a leader before the monitor fails",
				Long:  "How long keeponed may have no leader with a quorum before the monitor fails. An election takes about a second.",
			},
			node.RunDirParam(&a.runDir),
			node.SocketParam(&a.socket),
		},
		Actions: []ocf.Action{
			{Verb: ocf.Start, Timeout: shortTimeout, Do: a.start},
			{Verb: ocf.Stop, Timeout: shortTimeout, Do: a.stop},
			{Verb: ocf.Monitor, Timeout: shortTimeout, Interval: 10 * time.Second, Do: a.monitor},
			{Verb: ocf.ReloadAgent, Timeout: shortTimeout, Do: a.reload},
			{Verb: ocf.ValidateAll, Timeout: metaTimeout},
			{Verb: ocf.MetaData, Timeout: metaTimeout},
		},
	}
}
