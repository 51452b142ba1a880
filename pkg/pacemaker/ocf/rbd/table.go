package rbd

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

const long = `
Holds the RBD volume of a keepone service, as a promotable clone.

Started: this node is in the clone. It is promoted only if it can use the volume. Promoted: keepone has assigned the
service to this node, the node has the image's exclusive lock, and the volume is mapped. The parameter device is a
symbolic link to its block device, for ocf:heartbeat:Filesystem. Demoting and stopping need neither keeponed nor quorum
nor Ceph.

keepone decides which node may be promoted: it sets the promotion score, and refuses to promote any other node. The
cluster document must have manager = "pacemaker". Set promoted-max=1, interleave=true, notify=false.
`

// The advertised timeouts. A promotion may wait for a fence, a storage takeover and a file system check elsewhere.
// Demote and stop stay within the timeouts of pkg/node/release, which are below a minute.
const (
	startTimeout   = 60 * time.Second
	promoteTimeout = 180 * time.Second
	stopTimeout    = 120 * time.Second
	shortTimeout   = 20 * time.Second
	metaTimeout    = 5 * time.Second
)

// agent is one call of the resource agent. Its parameters are filled in before an action is done.
type agent struct {
	service ocf.Name
	device  ocf.Path
	runDir  ocf.Path
	socket  ocf.Path
	open    func(runDir, socket string) node.Node
}

// New returns the agent, with its table of parameters and actions.
func New(open func(runDir, socket string) node.Node) *ocf.Agent {
	a := &agent{open: open}
	return &ocf.Agent{
		Name: "rbd", Version: version.Version, Short: "RBD volume of a keepone service (promotable)", Long: long,
		Params: []ocf.Param{
			{
				Name: "service", Required: true, Unique: true, Value: &a.service,
				Short: "Name of the service", Long: "The name of the service in the cluster document.",
			},
			{
				Name: "device", Unique: true, Value: &a.device,
				Short: "Symbolic link to the block device",
				Long:  "Promote creates this symbolic link to the mapped block device, and demote removes it. Empty: RUN_DIR/dev/SERVICE, which is /run/keepone/dev/SERVICE by default.",
			},
			node.RunDirParam(&a.runDir),
			node.SocketParam(&a.socket),
		},
		Actions: []ocf.Action{
			{Verb: ocf.Start, Timeout: startTimeout, Do: a.start},
			{Verb: ocf.Stop, Timeout: stopTimeout, Do: a.stop},
			{Verb: ocf.Promote, Timeout: promoteTimeout, Do: a.promote},
			{Verb: ocf.Demote, Timeout: stopTimeout, Do: a.demote},
			{Verb: ocf.Monitor, Timeout: shortTimeout, Interval: 10 * time.Second, Role: ocf.Promoted, Do: a.monitor},
			{Verb: ocf.Monitor, Timeout: shortTimeout, Interval: 11 * time.Second, Role: ocf.Unpromoted, Do: a.monitor},
			{Verb: ocf.Notify, Timeout: metaTimeout},
			{Verb: ocf.ReloadAgent, Timeout: shortTimeout, Do: a.reload},
			{Verb: ocf.ValidateAll, Timeout: metaTimeout},
			{Verb: ocf.MetaData, Timeout: metaTimeout},
		},
	}
}
