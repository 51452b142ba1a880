package container

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

const long = `
Runs the container of a keepone service.

With mode=whole this resource manages everything: lock, mapping, mount and container. With mode=container the volume is
mapped by the promoted resource ocf:keepone:rbd and mounted by ocf:heartbeat:Filesystem. It stays mounted after a stop.

A start needs keepone's permission. A stop needs neither keeponed nor quorum nor Ceph, and succeeds only when no process
of the service can run. The cluster document must have manager = "pacemaker".

Monitors by OCF_CHECK_LEVEL: 0 checks that the container's init runs, 10 also the volume, 20 also the front-end's
probes. Without keeponed, 10 and 20 check only what the kernel shows.
`

// The advertised timeouts. A start may wait for a fence, a storage takeover and a file system check. A stop takes
// the container's own 30 s plus the timeouts of pkg/node/release, which are below a minute.
const (
	startTimeout = 180 * time.Second
	stopTimeout  = 120 * time.Second
	shortTimeout = 20 * time.Second
	metaTimeout  = 5 * time.Second
)

// The modes.
const (
	modeWhole     = "whole"
	modeContainer = "container"
)

// agent is one call of the resource agent. Its parameters are filled in before an action is done.
type agent struct {
	service  ocf.Name
	mode     ocf.Choice
	attempts ocf.Count
	runDir   ocf.Path
	socket   ocf.Path
	open     func(runDir, socket string) node.Node
}

// New returns the agent, with its table of parameters and actions.
func New(open func(runDir, socket string) node.Node) *ocf.Agent {
	a := &agent{open: open, mode: ocf.Choice{Of: []string{modeWhole, modeContainer}}}
	return &ocf.Agent{
		Name: "container", Version: version.Version, Short: "Container of a keepone service", Long: long,
		Params: []ocf.Param{
			{
				Name: "service", Required: true, Unique: true, Value: &a.service,
				Short: "Name of the service", Long: "The name of the service in the cluster document.",
			},
			{
				Name: "mode", Default: modeWhole, Value: &a.mode,
				Short: "whole or container",
				Long:  "whole: this resource manages the lock, mapping, mount and container. container: other resources map and mount the volume first.",
			},
			{
				Name: "attempts", Default: "1", Value: &a.attempts,
				Short: "Number of start attempts on a node",
				Long: "After this many failed attempts on the node, all within the timeout, the start fails for Pacemaker. " +
					"Pacemaker then tries other nodes, and this one again after failure-timeout.",
			},
			node.RunDirParam(&a.runDir),
			node.SocketParam(&a.socket),
		},
		Actions: []ocf.Action{
			{Verb: ocf.Start, Timeout: startTimeout, Do: a.start},
			{Verb: ocf.Stop, Timeout: stopTimeout, Do: a.stop},
			{Verb: ocf.Monitor, Timeout: shortTimeout, Interval: 10 * time.Second, Do: a.monitor},
			{Verb: ocf.Monitor, Timeout: shortTimeout, Interval: 21 * time.Second, Depth: pacemaker.DepthVolume},
			{Verb: ocf.Monitor, Timeout: shortTimeout, Interval: 32 * time.Second, Depth: pacemaker.DepthProbes},
			{Verb: ocf.ReloadAgent, Timeout: shortTimeout},
			{Verb: ocf.ValidateAll, Timeout: metaTimeout},
			{Verb: ocf.MetaData, Timeout: metaTimeout},
		},
	}
}
