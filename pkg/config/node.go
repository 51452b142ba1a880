package config

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// DefaultNodePath is the path of the node file, unless --node-file names another.
const DefaultNodePath = "/etc/keepone/node.toml"

// FirstDocumentFile is the file in the data directory from which keeponed creates a cluster at its
// next start. `keepone init` writes it: the cluster document with sealed passwords.
const FirstDocumentFile = "founding.toml"

// ElectionFile is the file in the data directory with the timeout of Raft's elections. Raft needs the timeout
// before the cluster document is available.
const ElectionFile = "raft-election"

// NodeFile contains the settings that a node needs before it can reach its cluster. It is never
// replicated.
type NodeFile struct {
	Name       core.NodeName
	Links      []netip.Addr // this node's address on each link, the same order on every node
	Ports      Ports
	DataDir    string // Raft's log, certificates and keys
	RunDir     string // on a tmpfs: a reboot must empty it
	VolumesDir string // mount points
	CgroupRoot string
	Ceph       Ceph
	Metrics    string // host:port of Prometheus metrics, empty: disabled
	Web        Web
	Watchdog   Watchdog
	Log        slog.Level
	Path       string `json:"-"` // of the file from which LoadNode has read these settings
}

// Web configures this node's web page.
type Web struct {
	Listen      string // address:port, empty: disabled
	Certificate string // empty: issued by the cluster's CA
	Key         string
	URL         string // at which browsers find the page; empty: derived from Listen
	// OpenNebulaURL is the address of OpenNebula's own web interface. Empty: FireEdge at the front-end's address.
	OpenNebulaURL string `json:",omitempty"`
}

// Watchdog is the watchdog that this node's guard arms.
type Watchdog struct {
	Device  string // empty: none
	Timeout time.Duration
}

// The limits of a watchdog's timeout. It must be longer than a restart of the guard, which takes a
// second, and than a pause of a busy machine. A heartbeat can report at most a minute.
const (
	minWatchdogTimeout     = 10 * time.Second
	maxWatchdogTimeout     = time.Minute
	defaultWatchdogTimeout = 30 * time.Second
)

// watchdogDevice matches the device names of the kernel's watchdog core. /dev/watchdog without a
// number may belong to another driver.
var watchdogDevice = regexp.MustCompile(`^/dev/watchdog[0-9]+$`)

// Ports are the ports of a node. They are the same on all its addresses.
type Ports struct {
	API       uint16 // TCP: Raft, the node API and join
	Heartbeat uint16 // UDP: the daemon, receives heartbeats
	Guard     uint16 // UDP: the guard, sends heartbeats and receives acknowledgements
}

// Ceph configures this node's Ceph client.
type Ceph struct {
	Conf    string
	Keyring string
	User    string // without "client."
}

// DefaultPorts returns the defaults of [ports].
func DefaultPorts() Ports { return Ports{API: 7480, Heartbeat: 7481, Guard: 7482} }

// LoadNode reads a node file. For an invalid file the error is a Problems.
func LoadNode(path string) (NodeFile, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return NodeFile{}, fmt.Errorf("read node file: %w. `keepone init` and `keepone join` write it", err)
	}
	if err != nil {
		return NodeFile{}, fmt.Errorf("read node file: %w", err)
	}
	defer file.Close()
	text, err := ReadText(path, file)
	if err != nil {
		return NodeFile{}, err
	}
	node, err := ParseNode(text, path)
	node.Path = path
	return node, err
}

// DefaultNode returns the default settings, without a name and links.
func DefaultNode() NodeFile {
	const data = "/var/lib/keepone"
	return NodeFile{
		Ports: DefaultPorts(), DataDir: data, VolumesDir: volumesIn(data), RunDir: release.DefaultRunDir, CgroupRoot: release.DefaultCgroupRoot,
		Ceph: Ceph{Conf: "/etc/ceph/ceph.conf", Keyring: "/etc/ceph/ceph.client.keepone.keyring", User: "keepone"},
	}
}

func volumesIn(dataDir string) string { return filepath.Join(dataDir, "volumes") }

// ParseNode parses a node file. file is the name that problems show.
func ParseNode(text, file string) (NodeFile, error) {
	if err := checkItemCount(file, text); err != nil {
		return NodeFile{}, err
	}
	r := newReader(file, text)
	if err := r.problems.err(); err != nil && r.unparsable {
		return NodeFile{}, err
	}
	root := r.section()
	node := readNodeFile(root)
	root.checkUnknownKeys()
	return node, r.problems.err()
}

func readNodeFile(root section) NodeFile {
	defaults := DefaultNode()
	node := NodeFile{
		Name:       core.NodeName(root.label("name", 63)),
		Links:      root.addrs("links"),
		Ports:      readPorts(root.table("ports")),
		DataDir:    root.file("data_dir", defaults.DataDir),
		RunDir:     root.file("run_dir", defaults.RunDir),
		CgroupRoot: root.file("cgroup_root", defaults.CgroupRoot),
	}
	node.VolumesDir = root.file("volumes_dir", volumesIn(node.DataDir))
	ceph := root.table("ceph")
	node.Ceph = Ceph{
		Conf:    ceph.file("conf", defaults.Ceph.Conf),
		Keyring: ceph.file("keyring", defaults.Ceph.Keyring),
		User:    strings.TrimPrefix(ceph.str("user", defaults.Ceph.User), "client."),
	}
	node.Metrics = readListen(root.table("metrics"), "10.0.0.1:9480")
	node.Web = readWeb(root.table("web"))
	node.Watchdog = readWatchdog(root.table("watchdog"))
	node.Log = readLevel(root.table("log"))
	if len(node.Links) == 0 {
		root.problem("links", "links is missing: links = [\"10.0.0.1\"]")
	}
	return node
}

func readPorts(s section) Ports {
	ports := DefaultPorts()
	for _, p := range []struct {
		key  string
		port *uint16
	}{{"api", &ports.API}, {"heartbeat", &ports.Heartbeat}, {"guard", &ports.Guard}} {
		*p.port = uint16(s.number(p.key, int(*p.port), 1, 65535))
	}
	if ports.Heartbeat == ports.Guard {
		s.problem("guard", fmt.Sprintf("heartbeat and guard both use UDP port %d: each needs its own", ports.Guard))
	}
	return ports
}

func readListen(s section, example string) string {
	listen := s.str("listen", "")
	if listen == "" {
		return ""
	}
	if _, err := netip.ParseAddrPort(listen); err != nil {
		s.problem("listen", fmt.Sprintf("%s is %q: it must be an IP address with a port, such as %q", s.fullKey("listen"), listen, example))
	}
	return listen
}

func readWeb(s section) Web {
	web := Web{Listen: readListen(s, "10.0.0.1:7443")}
	if s.has("certificate") {
		web.Certificate = s.file("certificate", "")
	}
	if s.has("key") {
		web.Key = s.file("key", "")
	}
	web.URL = strings.TrimSuffix(s.str("url", ""), "/")
	if web.URL != "" {
		if u, err := url.Parse(web.URL); err != nil || u.Hostname() == "" || web.URL != "https://"+u.Host {
			s.problem("url", fmt.Sprintf(`%s must have only a host and a port, such as "https://n1.example.org:7443"`, s.fullKey("url")))
		}
	}
	web.OpenNebulaURL = s.str("opennebula_url", "")
	if web.OpenNebulaURL != "" && !isWebAddress(web.OpenNebulaURL) {
		s.problem("opennebula_url", fmt.Sprintf(`%s must be a web address without a password, such as "https://cloud.example.org/"`, s.fullKey("opennebula_url")))
	}
	if (web.Certificate == "") != (web.Key == "") {
		s.problem("certificate", fmt.Sprintf("%s needs both certificate and key, or neither", s.path))
	}
	return web
}

// isWebAddress reports whether text is an HTTP or HTTPS URL with a host and without a login.
func isWebAddress(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	return isHTTP && u.Hostname() != "" && u.User == nil
}

func readWatchdog(s section) Watchdog {
	w := Watchdog{Device: s.str("device", ""), Timeout: s.duration("timeout", defaultWatchdogTimeout)}
	switch {
	case w.Device == "" && s.has("timeout"):
		s.problem("timeout", fmt.Sprintf(`%s is set, but device is missing: device = "/dev/watchdog0"`, s.fullKey("timeout")))
	case w.Device != "" && !watchdogDevice.MatchString(w.Device):
		s.problem("device", fmt.Sprintf("%s is %q: it must have a number, such as \"/dev/watchdog0\". `ls /sys/class/watchdog` lists them", s.fullKey("device"), w.Device))
	case w.Timeout < minWatchdogTimeout || w.Timeout > maxWatchdogTimeout || w.Timeout%time.Second != 0:
		s.problem("timeout", fmt.Sprintf("%s is %s: it must be whole seconds, from %s to %s", s.fullKey("timeout"),
			phrase.DurationSetting(w.Timeout), phrase.DurationSetting(minWatchdogTimeout), phrase.DurationSetting(maxWatchdogTimeout)))
	}
	if w.Device == "" {
		return Watchdog{}
	}
	return w
}

func readLevel(s section) slog.Level {
	text := s.oneOf("level", "info", "debug", "info", "warn", "error")
	var level slog.Level
	if err := level.UnmarshalText([]byte(text)); err != nil {
		return slog.LevelInfo // oneOf has reported it
	}
	return level
}

// Text returns n as a node file. It contains the settings that operators may want to change.
func (n NodeFile) Text() string {
	links := make([]string, len(n.Links))
	for i, link := range n.Links {
		links[i] = quoteTOML(link.String())
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# keepone's settings of this node. /usr/share/doc/keepone/settings.md explains them.\n")
	fmt.Fprintf(&b, "name = %s\n", quoteTOML(string(n.Name)))
	fmt.Fprintf(&b, "links = [%s] # one address for each link, the same order on every node\n", strings.Join(links, ", "))
	defaults := DefaultNode()
	for _, dir := range []struct{ key, path, byDefault string }{ // the defaults are left out: the systemd units and the package need them
		{"data_dir", n.DataDir, defaults.DataDir},
		{"run_dir", n.RunDir, defaults.RunDir},
		{"volumes_dir", n.VolumesDir, volumesIn(n.DataDir)},
		{"cgroup_root", n.CgroupRoot, defaults.CgroupRoot},
	} {
		if dir.path != dir.byDefault {
			fmt.Fprintf(&b, "%s = %s\n", dir.key, quoteTOML(dir.path))
		}
	}
	fmt.Fprintf(&b, "\n[ports]\napi = %d\nheartbeat = %d\nguard = %d\n", n.Ports.API, n.Ports.Heartbeat, n.Ports.Guard)
	fmt.Fprintf(&b, "\n[ceph]\nconf = %s\nkeyring = %s\nuser = %s\n", quoteTOML(n.Ceph.Conf), quoteTOML(n.Ceph.Keyring), quoteTOML(n.Ceph.User))
	if n.Metrics != "" {
		fmt.Fprintf(&b, "\n[metrics]\nlisten = %s\n", quoteTOML(n.Metrics))
	}
	if n.Web != (Web{}) {
		fmt.Fprintf(&b, "\n[web]\nlisten = %s\n", quoteTOML(n.Web.Listen))
		if n.Web.URL != "" {
			fmt.Fprintf(&b, "url = %s\n", quoteTOML(n.Web.URL))
		}
		if n.Web.OpenNebulaURL != "" {
			fmt.Fprintf(&b, "opennebula_url = %s\n", quoteTOML(n.Web.OpenNebulaURL))
		}
		if n.Web.Certificate != "" {
			fmt.Fprintf(&b, "certificate = %s\nkey = %s\n", quoteTOML(n.Web.Certificate), quoteTOML(n.Web.Key))
		}
	}
	if n.Watchdog.Device != "" {
		fmt.Fprintf(&b, "\n[watchdog]\ndevice = %s\ntimeout = %s\n", quoteTOML(n.Watchdog.Device), quoteTOML(n.Watchdog.Timeout.String()))
	}
	fmt.Fprintf(&b, "\n[log]\nlevel = %s\n", quoteTOML(strings.ToLower(n.Log.String())))
	return b.String()
}
