package config

import (
	"log/slog"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// nodeFileTables returns the tables of a node file, in the order of the manual. The first one is the top level.
func nodeFileTables(n *NodeFile) []settingTable {
	return []settingTable{
		nodeFileSettings(n), portSettings(&n.Ports), cephSettings(&n.Ceph), metricsSettings(n), webSettings(&n.Web),
		watchdogSettings(&n.Watchdog), logSettings(n),
	}
}

func nodeFileSettings(n *NodeFile) settingTable {
	return settingTable{name: "", settings: []setting{
		{
			key: "name", isRequired: true, example: `"n1"`,
			field: dnsName((*string)(&n.Name), maxNodeName),
			about: "Name of this node, as in the cluster document",
		},
		{
			key: "links", isRequired: true, example: `["10.0.0.1", "10.1.0.1"]`,
			field: nodeAddresses(&n.Links),
			about: "Addresses of this node, as in the cluster document",
		},
		{
			key: "data_dir", example: `"/srv/keepone"`,
			field: absolutePath(&n.DataDir, "/var/lib/keepone"),
			about: "Raft log, certificates and keys",
		},
		{
			key: "run_dir", example: `"/run/ko"`,
			field: absolutePath(&n.RunDir, release.DefaultRunDir),
			about: "Records of the running services. Must be empty after a reboot",
		},
		{
			key: "volumes_dir", defaultIs: "`volumes` in `data_dir`", example: `"/srv/volumes"`,
			field: absolutePath(&n.VolumesDir, ""),
			about: "Mount points",
		},
		{
			key: "cgroup_root", example: `"/sys/fs/cgroup/ko"`,
			field: absolutePath(&n.CgroupRoot, release.DefaultCgroupRoot),
			about: "Parent of the services' cgroups",
		},
	}}
}

func portSettings(p *Ports) settingTable {
	return settingTable{name: "ports", settings: []setting{
		{
			key: "api", example: "7580",
			field: intField[uint16]{to: &p.API, byDefault: 7480, min: 1, max: 65535},
			about: "TCP: Raft, requests between nodes, joins",
		},
		{
			key: "heartbeat", example: "7581",
			field: intField[uint16]{to: &p.Heartbeat, byDefault: 7481, min: 1, max: 65535},
			about: "UDP: heartbeats to keeponed",
		},
		{
			key: "guard", example: "7582",
			field: intField[uint16]{to: &p.Guard, byDefault: 7482, min: 1, max: 65535},
			about: "UDP: acknowledgements to keepone-guard",
		},
	}}
}

func cephSettings(c *Ceph) settingTable {
	return settingTable{name: "ceph", settings: []setting{
		{
			key: "conf", example: `"/etc/ceph/two.conf"`,
			field: absolutePath(&c.Conf, "/etc/ceph/ceph.conf"),
			about: "Ceph configuration file",
		},
		{
			key: "keyring", example: `"/etc/ceph/two.keyring"`,
			field: absolutePath(&c.Keyring, "/etc/ceph/ceph.client.keepone.keyring"),
			about: "Keyring of `user`",
		},
		{
			key: "user", example: `"ko"`,
			field: stringField{to: &c.User, byDefault: "keepone", check: func(_ keyAt, user string) string { return strings.TrimPrefix(user, "client.") }},
			about: "Ceph user, without `client.`",
		},
	}}
}

func metricsSettings(n *NodeFile) settingTable {
	return settingTable{name: "metrics", settings: []setting{
		{
			key: "listen", defaultIs: "disabled", example: `"10.0.0.1:9480"`,
			field: listenAddress(&n.Metrics, "10.0.0.1:9480"),
			about: "IP address and port for Prometheus",
		},
	}}
}

func webSettings(w *Web) settingTable {
	return settingTable{name: "web", settings: []setting{
		{
			key: "listen", defaultIs: "disabled", example: `"10.0.0.1:7443"`,
			field: listenAddress(&w.Listen, "10.0.0.1:7443"),
			about: "IP address and port of the web page",
		},
		{
			key: "url", defaultIs: "derived from `listen`", example: `"https://n1.example.org:7443"`,
			field: stringField{to: &w.URL, check: checkPageURL},
			about: "URL that the other nodes' pages link to",
		},
		{
			key: "opennebula_url", defaultIs: "port 2616 of the front-end", example: `"https://cloud.example.org/"`,
			field: stringField{to: &w.OpenNebulaURL, check: checkOpenNebulaURL},
			about: "URL of OpenNebula's own web interface, to which the page links",
		},
		{
			key: "certificate", defaultIs: "issued by the cluster's CA", example: `"/etc/keepone/web.crt"`,
			field: absolutePath(&w.Certificate, ""),
			about: "Certificate and chain, in PEM",
		},
		{
			key: "key", example: `"/etc/keepone/web.key"`,
			field: absolutePath(&w.Key, ""),
			about: "Private key, in PEM",
		},
	}}
}

func watchdogSettings(w *Watchdog) settingTable {
	return settingTable{name: "watchdog", settings: []setting{
		{
			key: "device", example: `"/dev/watchdog0"`,
			field: stringField{to: &w.Device, isPath: true, check: checkWatchdogDevice},
			about: "Watchdog that keepone-guard arms",
		},
		{
			key: "timeout", example: `"1m"`,
			field: durationField{
				// It must be longer than a restart of the guard, which takes a second, and than a pause of a busy machine. A heartbeat
				// can report at most a minute.
				to: &w.Timeout, byDefault: 30 * time.Second, min: 10 * time.Second, max: time.Minute,
			},
			about: "The machine resets if keepone-guard is silent for this long. 10 s to 1 minute. Some drivers [need twice as long](fence-devices.md#watchdog-drivers)",
		},
	}}
}

func logSettings(n *NodeFile) settingTable {
	return settingTable{name: "log", settings: []setting{
		{
			key: "level", example: `"debug"`,
			field: specialField{
				is:    kindString,
				read:  func(at keyAt) { n.Log = readLogLevel(at) },
				value: func() any { return strings.ToLower(n.Log.String()) },
			},
			about: "`\"debug\"`, `\"info\"`, `\"warn\"` or `\"error\"`",
		},
	}}
}

// listenAddress returns the field of an address with a port.
func listenAddress(to *string, example string) stringField {
	return stringField{to: to, check: func(at keyAt, text string) string {
		if _, err := netip.ParseAddrPort(text); err != nil {
			at.refuse(" is %q: it must be an IP address with a port, such as %q", text, example)
		}
		return text
	}}
}

func checkPageURL(at keyAt, text string) string {
	text = strings.TrimSuffix(text, "/")
	if u, err := url.Parse(text); err != nil || u.Hostname() == "" || text != "https://"+u.Host {
		at.refuse(` must have only a host and a port, such as "https://n1.example.org:7443"`)
	}
	return text
}

// checkOpenNebulaURL accepts an HTTP or HTTPS URL with a host and without a login.
func checkOpenNebulaURL(at keyAt, text string) string {
	u, err := url.Parse(text)
	isHTTP := err == nil && (u.Scheme == "https" || u.Scheme == "http")
	if !isHTTP || u.Hostname() == "" || u.User != nil {
		at.refuse(` must be a web address without a password, such as "https://cloud.example.org/"`)
	}
	return text
}

// watchdogDevice matches the device names of the kernel's watchdog core. /dev/watchdog without a number may belong to
// another driver.
var watchdogDevice = regexp.MustCompile(`^/dev/watchdog[0-9]+$`)

func checkWatchdogDevice(at keyAt, device string) string {
	if !watchdogDevice.MatchString(device) {
		at.refuse(" is %q: it must have a number, such as \"/dev/watchdog0\". `ls /sys/class/watchdog` lists them", device)
	}
	return device
}

func readLogLevel(at keyAt) (level slog.Level) {
	name := "info"
	stringField{to: &name, oneOf: []string{"debug", "info", "warn", "error"}}.parse(at)
	_ = level.UnmarshalText([]byte(name)) // slog knows these names
	return level
}
