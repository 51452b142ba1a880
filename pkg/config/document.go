package config

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The limits of a document.
const (
	maxNodes       = 15
	maxServices    = 32 // all of them must fit into one heartbeat packet
	maxDuration    = 24 * time.Hour
	maxNodeName    = 63
	maxBMCPassword = 20 // IPMI 2.0 §22.30
	// The name of the network interface is "ko-" and the service name, and is limited to 15 bytes.
	maxServiceName = 12
)

var topSettings = settingTable[core.Spec]{name: "", settings: []setting[core.Spec]{
	{
		key: "cluster", kind: kindString, byDefault: isRequired, example: `"garage"`,
		about:  "Name of the cluster. It can't be changed",
		value:  func(s core.Spec) any { return s.Cluster },
		effect: EffectRefused, consequence: "every certificate contains the name",
	},
	{
		key: "manager", kind: kindString, byDefault: `"keepone"`, example: `"pacemaker"`,
		about:  "What starts, stops and moves the services: `\"keepone\"` or `\"pacemaker\"`",
		value:  func(s core.Spec) any { return s.Manager },
		effect: EffectMaintenance, consequence: "another program starts and stops the services",
	},
	{
		key: "shots_per_hour", kind: kindNumber, example: "5",
		about: "Maximum number of nodes that are powered off automatically per hour, 1 to 100. " +
			"Standalone hosts are counted separately. `keepone fence` is not limited",
		value:     func(s core.Spec) any { return s.PowerOffLimit() },
		commented: true,
		effect:    EffectAtOnce, consequence: "limit of automatic power-off",
	},
	{
		key: "power_on", kind: kindBool, example: "true",
		about: "Power a node or standalone host on again, once, after it was powered off automatically. " +
			"`keepone init` writes `true`. No effect with Pacemaker",
		value:     func(s core.Spec) any { return s.PowerOn },
		commented: true,
		effect:    EffectAtOnce, consequence: "for machines that keepone powers off automatically",
	},
	{
		key: "heartbeat_url", kind: kindString, byDefault: isNone, example: `"https://hc.example.org/ping/1234"`,
		about:     "URL that the leader requests every minute while the cluster is healthy. Sealed",
		value:     func(s core.Spec) any { return sensitive(s.HeartbeatURL) },
		commented: true,
		effect:    EffectAtOnce,
	},
}}

var pacemakerSettings = settingTable[core.Spec]{name: "pacemaker", diffPrefix: "pacemaker.", settings: []setting[core.Spec]{
	{
		key: "client_scope", kind: kindBool, example: "true",
		about:     "Let Pacemaker count a node as fenced once its storage clients are cut off, provided that it runs only keepone's resources",
		value:     func(s core.Spec) any { return s.ClientScope },
		commented: true,
		effect:    EffectAtOnce, consequence: "whether Pacemaker may count a node as fenced once its storage is cut off",
	},
}}

// document is a cluster document with the positions of its parts.
type document struct {
	root             section
	cluster          string
	manager          core.Manager
	timing           core.Timing
	fencing          core.Policy
	clientScope      bool // [pacemaker] client_scope
	powerOffsPerHour int
	powerOn          bool
	heartbeatURL     string
	notify           []notifyPart
	power            powerPart
	nodes            []nodePart
	hosts            []hostPart
	services         []servicePart
}

func (d document) spec() core.Spec {
	spec := core.Spec{
		Cluster:          d.cluster,
		Manager:          d.manager,
		Timing:           d.timing,
		Fencing:          d.fencing,
		ClientScope:      d.clientScope,
		PowerOffsPerHour: d.powerOffsPerHour,
		PowerOn:          d.powerOn,
		HeartbeatURL:     d.heartbeatURL,
		Power:            d.power.PowerSpec,
	}
	for _, target := range d.notify {
		spec.Notify = append(spec.Notify, target.NotifySpec)
	}
	for _, node := range d.nodes {
		spec.Nodes = append(spec.Nodes, node.NodeSpec)
	}
	for _, host := range d.hosts {
		spec.Hosts = append(spec.Hosts, host.HostSpec)
	}
	for _, service := range d.services {
		spec.Services = append(spec.Services, service.ServiceSpec)
	}
	return spec
}

func readDocument(r *reader) document {
	root := r.section()
	doc := document{
		root:    root,
		cluster: root.label("cluster", maxNodeName),
		manager: core.Manager(root.oneOf("manager", string(core.ManagerKeepone),
			string(core.ManagerKeepone), string(core.ManagerPacemaker))),
		timing:  readTiming(root.table("timing")),
		fencing: DefaultPolicy(),
	}
	if root.has("shots_per_hour") {
		doc.powerOffsPerHour = root.number("shots_per_hour", core.DefaultPowerOffLimit, 1, 100)
	}
	doc.powerOn = root.boolean("power_on")
	if root.has("fencing") {
		doc.fencing = readPolicy(root.table("fencing"))
	}
	if root.has("pacemaker") {
		at := root.table("pacemaker")
		doc.clientScope = at.boolean("client_scope")
		at.checkUnknownKeys()
	}
	doc.heartbeatURL = readHeartbeatURL(root)
	doc.power = readPowerTable(root)
	for _, at := range root.list("notify") {
		doc.notify = append(doc.notify, readNotify(at))
	}
	for _, at := range root.list("node") {
		doc.nodes = append(doc.nodes, readNode(at))
	}
	for _, at := range root.list("host") {
		doc.hosts = append(doc.hosts, readHost(at))
	}
	for _, at := range root.list("service") {
		doc.services = append(doc.services, readService(at, doc.cluster))
	}
	root.checkUnknownKeys()
	return doc
}
