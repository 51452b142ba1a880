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

func topSettings(s *core.Spec) settingTable {
	return settingTable{name: "", settings: []setting{
		{
			key: "cluster", isRequired: true, example: `"garage"`,
			field:  dnsName(&s.Cluster, maxNodeName),
			about:  "Name of the cluster. It can't be changed",
			effect: EffectRefused, consequence: "every certificate contains the name",
		},
		{
			key: "manager", example: `"pacemaker"`,
			field: stringField{
				to: (*string)(&s.Manager), byDefault: string(core.ManagerKeepone),
				oneOf: []string{string(core.ManagerKeepone), string(core.ManagerPacemaker)},
			},
			about:  "What starts, stops and moves the services: `\"keepone\"` or `\"pacemaker\"`",
			effect: EffectMaintenance, consequence: "another program starts and stops the services",
		},
		{
			key: "shots_per_hour", example: "5",
			field: intField[int]{to: &s.PowerOffsPerHour, byDefault: core.DefaultPowerOffLimit, min: 1, max: 100, storesDefaultAsZero: true},
			about: "Maximum number of nodes that are powered off automatically per hour, 1 to 100. " +
				"Standalone hosts are counted separately. `keepone fence` is not limited",
			commented: true,
			effect:    EffectAtOnce, consequence: "limit of automatic power-off",
		},
		{
			key: "power_on", example: "true",
			field: boolField{to: &s.PowerOn},
			about: "Power a node or standalone host on again, once, after it was powered off automatically. " +
				"`keepone init` writes `true`. No effect with Pacemaker",
			commented: true,
			effect:    EffectAtOnce, consequence: "for machines that keepone powers off automatically",
		},
		{
			key: "heartbeat_url", example: `"https://hc.example.org/ping/1234"`,
			field:     stringField{to: &s.HeartbeatURL, isSecret: true, check: checkHeartbeatURL},
			about:     "URL that the leader requests every minute while the cluster is healthy. Sealed",
			commented: true,
			effect:    EffectAtOnce,
		},
	}}
}

func pacemakerSettings(s *core.Spec) settingTable {
	return settingTable{name: "pacemaker", diffPrefix: "pacemaker.", settings: []setting{
		{
			key: "client_scope", example: "true",
			field:     boolField{to: &s.ClientScope},
			about:     "Let Pacemaker count a node as fenced once its storage clients are cut off, provided that it runs only keepone's resources",
			commented: true,
			effect:    EffectAtOnce, consequence: "whether Pacemaker may count a node as fenced once its storage is cut off",
		},
	}}
}

// document is a cluster document with the positions of its parts.
type document struct {
	root     section
	top      core.Spec // without the parts below
	notify   []notifyPart
	power    powerPart
	nodes    []nodePart
	hosts    []hostPart
	services []servicePart
}

func (d document) spec() core.Spec {
	spec := d.top
	spec.Power = d.power.PowerSpec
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
	doc := document{root: root}
	topSettings(&doc.top).read(root)
	timingSettings(&doc.top.Timing).read(root.table("timing"))
	doc.top.Fencing = readPolicy(root.table("fencing"))
	pacemakerSettings(&doc.top).read(root.table("pacemaker"))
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
		doc.services = append(doc.services, readService(at, doc.top.Cluster))
	}
	root.checkUnknownKeys()
	return doc
}

// documentTables returns the tables of a cluster document, in the order of the manual. Their fields point to new values.
func documentTables() []settingTable {
	return []settingTable{
		topSettings(&core.Spec{}),
		timingSettings(&core.Timing{}),
		policySettings(&core.Policy{}),
		pacemakerSettings(&core.Spec{}),
		powerSettings(&core.PowerSpec{}),
		upsSettings(&core.UPSSpec{}),
		notifySettings(&core.NotifySpec{}),
		nodeSettings(&core.NodeSpec{}),
		bmcSettings(&core.BMCSpec{}),
		deviceSettings(&deviceValues{}),
		hostSettings(&core.HostSpec{}),
		serviceSettings(&core.ServiceSpec{}),
		volumeSettings(&core.VolumeSpec{}),
		snapshotSettings(&core.SnapshotSpec{}),
		cacheSettings(&core.CacheSpec{}),
		backupSettings(&core.BackupSpec{}),
		networkSettings(&core.ServiceSpec{}),
		openNebulaSettings(&core.ServiceSpec{}),
		restartSettings(&core.RestartSpec{}),
		shareSettings(&core.ShareSpec{}),
		probeSettings(&core.ProbeSpec{}),
	}
}
