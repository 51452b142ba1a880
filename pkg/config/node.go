package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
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
func DefaultPorts() (ports Ports) {
	portSettings(&ports).setDefaults()
	return ports
}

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
func DefaultNode() NodeFile { return readNodeFile(newReader("", "").section()) }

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

func readNodeFile(root section) (node NodeFile) {
	tables := nodeFileTables(&node)
	tables[0].read(root)
	sections := map[string]section{}
	for _, table := range tables[1:] {
		sections[table.name] = root.table(table.name)
		table.read(sections[table.name])
	}
	if node.VolumesDir == "" {
		node.VolumesDir = volumesIn(node.DataDir)
	}
	checkNodeFile(sections, node)
	if node.Watchdog.Device == "" {
		node.Watchdog = Watchdog{}
	}
	return node
}

// checkNodeFile reports the problems that concern several keys.
func checkNodeFile(sections map[string]section, node NodeFile) {
	if node.Ports.Heartbeat == node.Ports.Guard {
		sections["ports"].problem("guard", fmt.Sprintf("heartbeat and guard both use UDP port %d: each needs its own", node.Ports.Guard))
	}
	if (node.Web.Certificate == "") != (node.Web.Key == "") {
		sections["web"].problem("certificate", "web needs both certificate and key, or neither")
	}
	switch at := (keyAt{sections["watchdog"], "timeout"}); {
	case node.Watchdog.Device == "" && at.has(at.key):
		at.refuse(` is set, but device is missing: device = "/dev/watchdog0"`)
	case node.Watchdog.Timeout%time.Second != 0:
		at.refuse(" is %s: it must be whole seconds", phrase.DurationSetting(node.Watchdog.Timeout))
	}
}

// Text returns n as a node file. It contains the settings that operators may want to change.
func (n NodeFile) Text() string {
	w := &documentWriter{}
	w.line("# keepone's settings of this node. /usr/share/doc/keepone/reference/settings.md explains them.")
	w.text("name", string(n.Name))
	w.line("links = %s # one address for each link, the same order on every node", cmp.Or(tomlValue(n.Links), "[]"))
	// Directories are left out if they have their defaults, because the systemd units and the package need those.
	defaults := DefaultNode()
	defaults.Name = n.Name
	defaults.Links = n.Links
	defaults.VolumesDir = volumesIn(n.DataDir)
	tables := nodeFileTables(&n)
	for i, s := range nodeFileSettings(&defaults).settings {
		if value := tomlValue(tables[0].settings[i].field.effective()); value != tomlValue(s.field.effective()) {
			w.line("%s = %s", s.key, value)
		}
	}
	for _, table := range tables[1:] {
		keys := &documentWriter{}
		table.show(keys)
		if keys.b.Len() > 0 {
			w.line("\n[%s]", table.name)
			w.b.WriteString(keys.b.String())
		}
	}
	return w.b.String()
}
