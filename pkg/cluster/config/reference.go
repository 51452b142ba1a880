package config

import "strings"

// keyReference describes one key of a file. `GOLDEN=write go test ./pkg/cluster/config` writes the tables
// of docs/cluster-document.md from these texts.
type keyReference struct {
	key  string
	kind string
	// byDefault is empty if the default is taken from the code, as `keepone config show` prints it.
	byDefault string
	unit      string // of a number
	example   string
	about     string
}

// tableReference describes the keys of one table, in the order of the page. The table "" is the top
// of the file.
type tableReference struct {
	table string
	keys  []keyReference
}

// describe returns the first sentence about a key of the cluster document.
func describe(table, key string) string {
	for _, t := range documentReference {
		for _, k := range t.keys {
			if t.table == table && k.key == key {
				text, _, _ := strings.Cut(k.about, ". ")
				return strings.ReplaceAll(text, "`", "")
			}
		}
	}
	return ""
}

// The types of values.
const (
	kindText      = "text"
	kindTexts     = "list of texts"
	kindNumber    = "number"
	kindBool      = "true or false"
	kindDuration  = "duration"
	kindSize      = "size"
	kindAddress   = "IP address"
	kindAddresses = "list of IP addresses"
	kindPath      = "path"
	kindTable     = "table"
	kindTables    = "tables"
)

// Defaults that are not values.
const (
	isRequired = "required"
	isNone     = "none"
)

var documentReference = []tableReference{
	{"", []keyReference{
		{"cluster", kindText, isRequired, "", `"garage"`, "Name of the cluster. It can't be changed"},
		{"manager", kindText, `"keepone"`, "", `"pacemaker"`, "Program that starts, stops and moves the services: `\"keepone\"` or `\"pacemaker\"`. See [pacemaker.md](pacemaker.md)"},
		{"shots_per_hour", kindNumber, "", "nodes", "5", "How many nodes may be powered off automatically within an hour, 1 to 100. Hosts that do not run keepone are counted apart. `keepone fence NODE` works beyond it"},
		{"power_on", kindBool, "", "", "true", "`true`: a node that was powered off automatically is powered on again. Not with `manager = \"pacemaker\"`"},
		{"heartbeat_url", kindText, isNone, "", `"https://hc.example.org/ping/1234"`, "The leader calls it every minute while the cluster is healthy. `keepone config apply` seals it. See [notifications.md](notifications.md#heartbeat)"},
		{"timing", kindTable, "", "", "", "See `[timing]`"},
		{"fencing", kindTable, "", "", "", "See `[fencing]`"},
		{"pacemaker", kindTable, "", "", "", "See `[pacemaker]`"},
		{"power", kindTable, isNone, "", "", "See `[power]`"},
		{"notify", kindTables, isNone, "", "", "One `[[notify]]` for each target of notifications"},
		{"node", kindTables, isRequired, "", "", "One `[[node]]` for each node"},
		{"host", kindTables, isNone, "", "", "One `[[host]]` for each KVM host of OpenNebula that does not run keepone, at most 100"},
		{"service", kindTables, isNone, "", "", "One `[[service]]` for each service"},
	}},
	{"timing", []keyReference{
		{"heartbeat", kindDuration, "", "", `"100ms"`, "Time between two heartbeats. At least 10 ms"},
		{"suspect", kindDuration, "", "", `"2s"`, "After this silence the node is suspect: its BMC and storage clients are read. The BMC is read once before, after two missed heartbeats. At least 3 × `heartbeat`"},
		{"lease", kindDuration, "", "", `"5s"`, "A node stops its services this long after its last acknowledged heartbeat. More than `suspect`, at most 1 minute"},
		{"lease_margin", kindDuration, "", "", `"500ms"`, "The leader waits this much longer before it relies on that. At least 100 ms"},
		{"down", kindDuration, "", "", `"5s"`, "After this silence the node may be fenced. At least `lease`"},
		{"raft_election", kindDuration, "", "", `"800ms"`, "Raft's heartbeat timeout and election timeout. 4 × this plus `heartbeat` must fit into five sixths of `lease`"},
		{"off_readings", kindDuration, "", "", `"1s"`, "Time between the two readings that prove a node off. At most 5 s"},
	}},
	{"fencing", []keyReference{
		{"policy", kindText, `"default"`, "", `"strict"`, "A preset instead of `require` and `proofs`. `\"default\"`: any of bmc-off and storage. `\"strict\"`: any of bmc-off and watchdog"},
		{"require", kindText, "", "", `"all"`, "`\"any\"`: one proof of the list is enough. `\"all\"`: every proof of the list is needed"},
		{"proofs", kindTexts, "", "", `["bmc-off"]`, "Proofs that count: `bmc-off`, `storage`, `watchdog`. A reboot, and an operator's `keepone fence confirm`, always count"},
		{"fenceable_only", kindBool, "", "", "true", "`true`: a node that can't be fenced now is given no service"},
	}},
	{"pacemaker", []keyReference{
		{"client_scope", kindBool, "", "", "true", "`true`: Pacemaker may count a node as fenced once its storage clients are cut off, if it runs only keepone's resources"},
	}},
	{"power", []keyReference{
		{"ups", kindTables, isRequired, "", "", "One `[[power.ups]]` for each UPS, at most 8. See [power.md](power.md)"},
		{"shed", kindTexts, isNone, "", `["n4", "n5"]`, "Nodes that may be switched off on battery, in this order. Each needs a BMC, a fence device or `wake_on_lan`"},
		{"shed_after", kindDuration, `"5m"`, "", `"1m"`, "Time on battery before the `shed` nodes shut down"},
		{"low_below", kindNumber, "25", "per cent", "40", "With less charge a battery is low, also if its UPS does not say so. 0: only the UPS decides"},
		{"low_after", kindDuration, isNone, "", `"10m"`, "Time on battery after which a battery counts as low. For a UPS that reports no charge"},
		{"low_runtime", kindDuration, isNone, "", `"8m"`, "A battery counts as low if its UPS reports less remaining runtime"},
		{"low_delay", kindDuration, `"5s"`, "", `"20s"`, "How long a UPS must report a low battery before that counts. At most 2 minutes"},
		{"start_above", kindNumber, "50", "per cent", "80", "Charge that a start needs after the power is back. At least `low_below`"},
		{"shed_guests_below", kindNumber, isNone, "", "0", "After `shed_after` on battery, VMs with a lower `KEEPONE_PRIORITY` are shut down until the mains are back. Needs level 16"},
		{"guests_limit", kindDuration, `"2m"`, "", `"5m"`, "Time for the virtual machines to shut down. The rest is then powered off"},
	}},
	{"power.ups", []keyReference{
		{"name", kindText, isRequired, "", `"eaton"`, "Its name in Network UPS Tools, as `upsc -l HOST` shows it"},
		{"address", kindText, isRequired, "", `"10.0.0.250"`, "Host of upsd, with `:PORT` if that is not 3493. Every node must reach it"},
		{"nodes", kindTexts, "all", "", `["n1", "n2"]`, "Nodes that it feeds"},
		{"user", kindText, isNone, "", `"keepone"`, "User of upsd with `instcmds = shutdown.return` and `upsmon secondary`. Without one keepone only reads"},
		{"password", kindText, isNone, "", `"secret"`, "Its password. `keepone config apply` seals it"},
	}},
	{"notify", []keyReference{
		{"name", kindText, isRequired, "", `"phone"`, "Name of the target"},
		{"url", kindText, isRequired, "", `"ntfy://ntfy.sh/my-topic"`, "Service and address, with its password or token. `keepone config apply` seals it, in the file too. [notifications.md](notifications.md#targets) has one for each service"},
		{"severity", kindText, "", "", `"critical"`, "Lowest severity of the events that it gets: `\"info\"`, `\"warning\"` or `\"critical\"`"},
		{"services", kindTexts, "all", "", `["one"]`, "It gets only events of these services, and those of nodes and the cluster"},
	}},
	{"node", []keyReference{
		{"name", kindText, isRequired, "", `"n1"`, "Name of the node"},
		{"links", kindAddresses, isRequired, "", `["10.0.0.1", "10.1.0.1"]`, "The node's address on each link, in the same order on every node. Its node file must have the same"},
		{"witness", kindBool, "", "", "true", "`true`: the node votes, but never runs a service"},
		{"host_name", kindText, isNone, "", `"kvm1.example.org"`, "Name of the host in OpenNebula, if it is neither `name` (with any domain) nor an address in `links`"},
		{"wake_on_lan", kindText, isNone, "", `"3c:ec:ef:12:34:56"`, "MAC address of a network card that [starts the node](fence-devices.md#switch-a-node-on). It needs level 16"},
		{"bmc", kindTable, isNone, "", "", "See `[node.bmc]`. Without it and without `fence` the node can't be powered off"},
		{"fence", kindTables, isNone, "", "", "One `[[node.fence]]` for each other device that cuts its power"},
	}},
	{"node.bmc", []keyReference{
		{"address", kindText, isRequired, "", `"10.1.0.101"`, "Host name or IP address of the BMC, with `:PORT` if that is not 623, or if the BMC shares the address with its node"},
		{"user", kindText, isRequired, "", `"keepone"`, "IPMI user with the privilege OPERATOR"},
		{"password", kindText, isRequired, "", `"secret"`, "At most 20 bytes; some BMCs keep only 16. `keepone config apply` seals it, in the file too"},
		{"cipher_suite", kindNumber, "", "suite", "17", "3, 8 or 17, as the BMC offers. The others do not sign and encrypt"},
		{"guid", kindText, isNone, "", `"4c4c4544004a3310804bb4c04f565931"`, "GUID that the BMC must report, so that swapped addresses are noticed. Leave it out if several BMCs report the same"},
		{"kg_key", kindText, isNone, "", `"0x4b67"`, "The BMC's key K_g, if it has one: a text, or `0x` and hexadecimal digits. `keepone config apply` seals it"},
	}},
	{"node.fence", []keyReference{
		{"agent", kindText, isRequired, "", `"fence_redfish"`, "Program of the package fence-agents. See [fence-devices.md](fence-devices.md)"},
		{"options", kindTable, isNone, "", "", "The agent's options, as `man AGENT` lists them under STDIN PARAMETERS. `keepone config apply` seals passwords"},
		{"level", kindNumber, "1", "level", "2", "Devices of one level must all be off. A level is used if the BMC and the levels before it fail"},
		{"limit", kindDuration, `"10s"`, "", `"15s"`, "Time for one call of the agent. At most 15 s"},
		{"tested", kindBool, "false", "", "true", "`true`: you have seen that it cuts the power of this machine. That ends the warning about its identity"},
		{"never_suspended", kindBool, "false", "", "true", "`true`: nothing suspends this machine. Some agents [need that](fence-devices.md#suspended-machines) for a proof. It needs level 16"},
		{"guid", kindText, isNone, "", `"4c4c4544004a3310804bb4c04f565931"`, "UUID that `fence_redfish` must report, for a machine without `[node.bmc]`"},
	}},
	{"host", []keyReference{
		{"name", kindText, isRequired, "", `"kvm7"`, "Name of the host"},
		{"host_name", kindText, isNone, "", `"kvm7.example.org"`, "Its name in OpenNebula, if it is not `name` (with any domain)"},
		{"bmc", kindTable, isNone, "", "", "Table with the keys of `[node.bmc]`. A host needs it, or `fence`"},
		{"fence", kindTables, isNone, "", "", "Tables with the keys of `[[node.fence]]`"},
	}},
	{"service", []keyReference{
		{"name", kindText, isRequired, "", `"one"`, "Name of the service, at most 12 characters"},
		{"nodes", kindTexts, "all except witnesses", "", `["n1", "n2"]`, "Nodes that may run it"},
		{"prefer", kindTexts, isNone, "", `["n2"]`, "Nodes that are chosen first, in this order. A running service is never moved for that"},
		{"start_limit", kindDuration, "", "", `"10m"`, "Time for one start, from the lock on the volume to the first answer. Give a large volume more, because its check takes long"},
		{"stop_limit", kindDuration, "", "", `"1m"`, "Time for an orderly stop. After that its processes are killed"},
		{"volume", kindTable, isRequired, "", "", "See `[service.volume]`"},
		{"network", kindTable, isRequired, "", "", "See `[service.network]`"},
		{"backup", kindTable, isNone, "", "", "See `[service.backup]`"},
		{"opennebula", kindTable, "", "", "", "See `[service.opennebula]`"},
		{"restart", kindTable, "", "", "", "See `[service.restart]`"},
		{"fencing", kindTable, "that of the cluster", "", "", "Table with the keys of `[fencing]`"},
		{"probe", kindTables, isNone, "", "", "One `[[service.probe]]` for each check whether the service answers"},
	}},
	{"service.volume", []keyReference{
		{"lun", kindText, isNone, "", `"/dev/disk/by-id/wwn-0x6001405a1b2c3d4e"`, "A [LUN](lun.md) in place of an image of Ceph. One without a WWN is named by its link `scsi-2…` or `scsi-1…`, which needs level 16. The table then has only `fs` and `thin`"},
		{"thin", kindBool, "`false`", "", "true", "With `lun`: a new volume is a thin volume of LVM. It has snapshots, and the keys of their schedule"},
		{"pool", kindText, isRequired, "", `"rbd"`, "Ceph pool"},
		{"namespace", kindText, isNone, "", `"cloud"`, "RBD namespace in the pool. keepone's key needs its rights there: `osd 'profile rbd pool=rbd namespace=NAME'`"},
		{"image", kindText, isRequired, "", `"one"`, "Name of the image"},
		{"fs", kindText, "", "", `"xfs"`, "File system: `\"ext4\"` or `\"xfs\"`"},
		{"mapper", kindText, "", "", `"librbd"`, "`\"krbd\"`: the kernel's RBD client. `\"librbd\"`: a client in user space, for kernels without the rbd module"},
		{"hourly_snapshots", kindNumber, "", "snapshots", "24", "How many hourly snapshots the schedule keeps, 0 to 200. 0: it takes none. All schedules together may keep 350"},
		{"daily_snapshots", kindNumber, "", "snapshots", "7", "The same for daily ones. They are taken after midnight UTC"},
		{"weekly_snapshots", kindNumber, "", "snapshots", "4", "The same for weekly ones. They are taken after Monday's midnight UTC"},
		{"cache", kindTable, isNone, "", "", "See `[service.volume.cache]`"},
	}},
	{"service.volume.cache", []keyReference{
		{"volume_group", kindText, isRequired, "", `"ssd"`, "LVM volume group, with the same name on every node that has one"},
		{"size", kindSize, isRequired, "", `"20G"`, "Size of the cache, at least `\"64M\"`"},
		{"mode", kindText, "", "", `"writethrough"`, "The only mode: data is in Ceph before a write is acknowledged"},
	}},
	{"service.backup", []keyReference{
		{"to", kindText, isRequired, "", `"/mnt/nas/keepone"`, "Directory that is mounted on several nodes, `rbd:POOL/IMAGE` or `restic:REPOSITORY`. Prepare it once with `keepone volume backup SERVICE --to … --init`"},
		{"every", kindDuration, "", "", `"6h"`, "Time between two backups, 1 to 24 hours"},
		{"start", kindText, "", "", `"22:30"`, "Time of day in UTC of one of them"},
		{"full_after", kindNumber, "", "backups", "6", "How many incremental backups are between two full ones, 0 to 1000"},
		{"keep", kindNumber, "", "backups", "4", "How many full backups are kept, with the incremental ones after each"},
		{"password_file", kindPath, isNone, "", `"/etc/keepone/restic"`, "File on each node with the password of the restic repository"},
		{"environment", kindText, isNone, "", `"B2_ACCOUNT_ID=a\nB2_ACCOUNT_KEY=b"`, "Variables for restic, one `NAME=VALUE` a line, such as the keys of a store. `keepone config apply` seals them, in the file too. [volumes.md](volumes.md#back-up-and-restore) has an example"},
		{"ceph_conf", kindPath, isNone, "", `"/etc/ceph/other.conf"`, "Configuration file on each node of another Ceph cluster that has the image"},
		{"ceph_user", kindText, isNone, "", `"backup"`, "Ceph's user there, without `client.`"},
	}},
	{"service.network", []keyReference{
		{"bridge", kindText, isRequired, "", `"br0"`, "Bridge on the node to which the container is connected"},
		{"addresses", kindAddresses, isRequired, "", `["10.0.0.50/24"]`, "Addresses of the container, each with its prefix length"},
		{"gateway", kindAddress, isNone, "", `"10.0.0.254"`, "Default route. Without it the container reaches only its own network"},
		{"mac", kindText, "made from the names", "", `"02:00:5e:10:00:01"`, "MAC address, the same on every node"},
		{"move_after", kindDuration, "", "", `"10m"`, "The service moves if its node has lost this network for so long, and another node has it. Use more than the reboot of a switch takes. At least 15 s"},
	}},
	{"service.opennebula", []keyReference{
		{"reconcile", kindText, "", "", `"auto"`, "After a failover of the front-end: `\"report\"` shows what is left to repair in OpenNebula, `\"auto\"` repairs it. See [opennebula.md](opennebula.md#after-a-failover)"},
		{"restart_by", kindText, "", "", `"hook"`, "What starts the VMs of a lost host again: `\"keepone\"` within seconds, or OpenNebula's host `\"hook\"` within minutes. Both need `keepone opennebula setup`. See [guests.md](guests.md)"},
		{"guests_after", kindDuration, "", "", `"1m"`, "A host with VMs that is silent for so long, and whose BMC reports on, is powered off. Use more than your switches pause. At least 5 s"},
		{"starts_per_host", kindNumber, "", "", "8", "How many VMs of lost hosts start on one host at the same time"},
		{"storage_fence", kindBool, "", "", "false", "`true`: a silent host whose fence devices do not respond is cut off from Ceph, and its VMs start elsewhere. `false` needs level 17"},
	}},
	{"service.restart", []keyReference{
		{"failures", kindNumber, "", "failures", "5", "After this many failures within `window` the service moves to another node"},
		{"window", kindDuration, "", "", `"30m"`, "Time in which failures are counted. For the same time the service does not return to a node on which it failed"},
		{"backoff", kindDuration, "", "", `"5s"`, "Pause before the second attempt. It doubles with each further one"},
		{"max_backoff", kindDuration, "", "", `"1m"`, "The longest pause. At least `backoff`"},
	}},
	{"service.probe", []keyReference{
		{"kind", kindText, isRequired, "", `"opennebula"`, "`\"opennebula\"`, `\"raftstatus\"`, `\"http\"`, `\"tcp\"` or `\"exec\"`"},
		{"port", kindNumber, "2633 for OpenNebula", "port", "2616", "Port on the service's address. Required for `http` and `tcp`"},
		{"path", kindText, "see [probes.md](probes.md)", "", `"/login"`, "Path of the request"},
		{"command", kindTexts, isNone, "", `["/usr/bin/true"]`, "Program and arguments of an `exec` probe, run in the container"},
		{"user", kindText, isNone, "", `"oneadmin"`, "User of `opennebula` and `raftstatus`"},
		{"password", kindText, isNone, "", `"secret"`, "Its password. `keepone config apply` seals it, in the file too"},
		{"interval", kindDuration, `"2s"`, "", `"5s"`, "Time between two probes"},
		{"timeout", kindDuration, `"2s"`, "", `"10s"`, "Time for one answer"},
		{"failures", kindNumber, "3", "failures", "5", "Failed probes in a row that restart the service. See [probes.md](probes.md#limits)"},
		{"action", kindText, "restart", "", `"warn"`, "`\"warn\"`: a failure is only reported"},
	}},
}

var nodeFileReference = []tableReference{
	{"", []keyReference{
		{"name", kindText, isRequired, "", `"n1"`, "Name of this node, as in the cluster document"},
		{"links", kindAddresses, isRequired, "", `["10.0.0.1", "10.1.0.1"]`, "This node's address on each link, as in the cluster document"},
		{"data_dir", kindPath, `"/var/lib/keepone"`, "", `"/srv/keepone"`, "Raft's log, certificates and keys"},
		{"run_dir", kindPath, `"/run/keepone"`, "", `"/run/ko"`, "Records of the services that run here. A reboot must empty it"},
		{"volumes_dir", kindPath, "`volumes` in `data_dir`", "", `"/srv/volumes"`, "Mount points"},
		{"cgroup_root", kindPath, `"/sys/fs/cgroup/keepone"`, "", `"/sys/fs/cgroup/ko"`, "Parent of the services' cgroups"},
		{"ports", kindTable, "", "", "", "See `[ports]`"},
		{"ceph", kindTable, "", "", "", "See `[ceph]`"},
		{"metrics", kindTable, "", "", "", "See `[metrics]`"},
		{"web", kindTable, "", "", "", "See `[web]`"},
		{"watchdog", kindTable, "", "", "", "See `[watchdog]`"},
		{"log", kindTable, "", "", "", "See `[log]`"},
	}},
	{"ports", []keyReference{
		{"api", kindNumber, "", "TCP port", "7580", "Raft, requests of other nodes, joins"},
		{"heartbeat", kindNumber, "", "UDP port", "7581", "keeponed receives heartbeats on it"},
		{"guard", kindNumber, "", "UDP port", "7582", "keepone-guard receives acknowledgements on it"},
	}},
	{"ceph", []keyReference{
		{"conf", kindPath, "", "", `"/etc/ceph/two.conf"`, "Ceph's configuration"},
		{"keyring", kindPath, "", "", `"/etc/ceph/two.keyring"`, "Keyring of `user`"},
		{"user", kindText, "", "", `"ko"`, "Ceph user, without `client.`"},
	}},
	{"metrics", []keyReference{
		{"listen", kindText, "off", "", `"10.0.0.1:9480"`, "IP address and port for Prometheus"},
	}},
	{"web", []keyReference{
		{"listen", kindText, "off", "", `"10.0.0.1:7443"`, "IP address and port of the [web page](web.md)"},
		{"url", kindText, "made of `listen`", "", `"https://n1.example.org:7443"`, "Where browsers find the page. The pages of other nodes link to it"},
		{"certificate", kindPath, "made by the cluster's CA", "", `"/etc/keepone/web.crt"`, "Certificate with its chain, in PEM"},
		{"key", kindPath, isNone, "", `"/etc/keepone/web.key"`, "Its key, in PEM"},
	}},
	{"watchdog", []keyReference{
		{"device", kindPath, isNone, "", `"/dev/watchdog0"`, "Watchdog that the guard arms"},
		{"timeout", kindDuration, "", "", `"1m"`, "The machine resets if the guard is silent for this long. 10 s to 1 minute"},
	}},
	{"log", []keyReference{
		{"level", kindText, "", "", `"debug"`, "`\"debug\"`, `\"info\"`, `\"warn\"` or `\"error\"`"},
	}},
}
