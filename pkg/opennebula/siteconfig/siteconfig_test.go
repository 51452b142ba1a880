package siteconfig

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// getent resolves from the container's hosts file.
const getent = `#!/bin/sh
awk -v name="$2" '$2 == name { print $1, "STREAM", name; found = 1 } END { exit found ? 0 : 2 }' "${0%/*}/../etc/hosts"`

const (
	goodOned   = "DB = [ BACKEND = \"mysql\", SERVER = \"localhost\" ]\nHOSTNAME = \"10.0.0.10\"\nONEGATE_ENDPOINT = \"http://10.0.0.10:5030\"\n" + restricted
	stockOned  = "DB = [ BACKEND = \"mysql\", SERVER = \"localhost\" ]\n# HOSTNAME = \"name\"\n" + restricted
	restricted = "GROUP_RESTRICTED_ATTR = \"KEEPONE_PRIORITY\"\n"
	hostCopy   = defaultRemoteDir + "/" + networkConfInRemotes // all hosts share it
	keeping    = ":keep_empty_bridge: true\n"
)

// cloud is a front-end whose settings are correct at first. Its files are in a directory, and real commands work on them.
type cloud struct {
	t          *testing.T
	root       string
	service    core.ServiceSpec
	version    string
	hosts      []oned.Host
	networks   []oned.Network
	datastores []oned.CephDatastore
	running    oned.Endpoints
	units      map[string]unit
	onHost     sync.Mutex
}

func newCloud(t *testing.T) *cloud {
	c := &cloud{
		t: t, root: t.TempDir(), version: "7.0.1",
		service: core.ServiceSpec{Name: "one", Network: core.NetworkSpec{Bridge: "br0", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.10/24")}}},
		hosts:   []oned.Host{{Name: "n1", State: oned.HostMonitored}, {Name: "n2", State: oned.HostError}},
		running: oned.Endpoints{HostName: "10.0.0.10", OneGate: "http://10.0.0.10:5030"},
		units:   map[string]unit{},

		networks: []oned.Network{{ID: 4, Name: "public", Driver: "fw", Bridge: "br0", Device: "eth0"}},
		datastores: []oned.CephDatastore{
			{ID: 1, Name: "images", Pool: "one", Bridges: []string{"n1", "n2"}}, {ID: 0, Name: "system", IsSystem: true, Pool: "one", Bridges: []string{"n1", "n2"}},
		},
	}
	for _, name := range []string{"opennebula.service", gateUnit, "mariadb.service", "opennebula-hem.service"} {
		c.units[name] = unit{name, "active", "enabled"}
	}
	for path, text := range map[string]string{
		oned.OnedConf: goodOned, oned.MonitorConf: "NETWORK = [\n MONITOR_ADDRESS = \"auto\",\n PORT = 4124\n]\n", gateConf: ":host: 0.0.0.0\n:port: 5030\n",
		networkConf: keeping, hostCopy: keeping, hostsFile: "10.0.0.1 n1\n10.0.0.2 n2\n", kernelHostName: "one\n", "/bin/getent": getent,
	} {
		c.write(path, text)
	}
	return c
}

func (c *cloud) write(path, text string) {
	path = filepath.Join(c.root, path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o750), os.Chmod(path, 0o750)); err != nil {
		c.t.Fatal(err)
	}
}

// contents returns the text of each file that a fix may change.
func (c *cloud) contents() map[string]string {
	all := map[string]string{}
	for _, path := range []string{oned.OnedConf, oned.MonitorConf, gateConf, networkConf, hostsFile} {
		text, err := os.ReadFile(filepath.Join(c.root, path))
		info, err2 := os.Stat(filepath.Join(c.root, path))
		if err := errors.Join(err, err2); err != nil || info.Mode() != 0o750 {
			c.t.Fatalf("%s: %v, %v", path, info, err)
		}
		all[path] = string(text)
	}
	return all
}

func (c *cloud) Version(context.Context) (string, error)           { return c.version, nil }
func (c *cloud) Hosts(context.Context) ([]oned.Host, error)        { return slices.Clone(c.hosts), nil }
func (c *cloud) Endpoints(context.Context) (oned.Endpoints, error) { return c.running, nil }
func (c *cloud) Networks(context.Context) ([]oned.Network, error) {
	return slices.Clone(c.networks), nil
}

func (c *cloud) CephDatastores(context.Context) ([]oned.CephDatastore, error) {
	return slices.Clone(c.datastores), nil
}

func (c *cloud) SetBridgeList(_ context.Context, id int, hosts []string) error {
	c.datastores[slices.IndexFunc(c.datastores, func(d oned.CephDatastore) bool { return d.ID == id })].Bridges = hosts
	return nil
}

func (c *cloud) systemctl(arguments []string) string {
	if arguments[0] == "enable" {
		c.units[arguments[2]] = unit{arguments[2], c.units[arguments[2]].active, "enabled"}
		return ""
	}
	var blocks []string
	for _, name := range arguments[2:] {
		block := "Id=" + name + "\nLoadState=not-found\nActiveState=inactive\nUnitFileState=\n"
		if u, exists := c.units[strings.Replace(name, "mysql.", "mariadb.", 1)]; exists {
			block = "Id=" + u.name + "\nLoadState=loaded\nActiveState=" + u.active + "\nUnitFileState=" + u.file + "\n"
		}
		blocks = append(blocks, block)
	}
	return strings.Join(blocks, "\n")
}

func (c *cloud) exec(ctx context.Context, _ oned.User, argv []string, in io.Reader) (int, string, error) {
	if argv[0] == "systemctl" {
		return 0, c.systemctl(argv[1:]), nil
	}
	cmd := exec.CommandContext(ctx, argv[0])
	for _, argument := range argv[1:] {
		if strings.HasPrefix(argument, "/") {
			argument = filepath.Join(c.root, argument)
		}
		cmd.Args = append(cmd.Args, argument)
	}
	cmd.Stdin, cmd.Env = in, []string{"PATH=" + c.root + "/bin:" + os.Getenv("PATH")}
	out, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), string(out[:min(len(out), 64<<10)]), nil
}

func (c *cloud) site() *Site {
	addresses := func(all ...string) (list []netip.Addr) {
		for _, a := range all {
			list = append(list, netip.MustParseAddr(a))
		}
		return list
	}
	return &Site{
		Spec: core.Spec{Nodes: []core.NodeSpec{
			{Name: "n1", Links: addresses("10.1.0.1", "10.0.0.1")}, {Name: "n2", Links: addresses("10.1.0.2", "10.0.0.2")}, {Name: "n3", Links: addresses("10.1.0.3", "10.2.0.3")},
		}},
		Service: c.service, Node: "n1", API: c, Files: oned.Files{Exec: c.exec},
		Resolve: func(_ context.Context, name string) ([]netip.Addr, error) {
			if address, known := map[string]string{"cloud.example.org": "10.0.0.10", "old.example.org": "10.0.0.1"}[name]; known {
				return addresses(address), nil
			}
			return nil, errors.New("no such host")
		},
		RunOnHost: func(ctx context.Context, _, script string) ([]byte, error) {
			c.onHost.Lock()
			defer c.onHost.Unlock()
			return exec.CommandContext(ctx, "sh", "-c", strings.ReplaceAll(script, defaultRemoteDir, c.root+defaultRemoteDir)).Output()
		},
	}
}

func (c *cloud) check() []api.Check {
	checks, err := c.site().Check(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return checks
}

func (c *cloud) fix() []string {
	did, err := c.site().Fix(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return did
}

// problems returns the checks that have failed or have a note, such as "BAD hostname, note database".
func (c *cloud) problems() string {
	var all []string
	for _, check := range c.check() {
		if !check.OK {
			all = append(all, "BAD "+check.What)
		} else if check.Note {
			all = append(all, "note "+check.What)
		}
	}
	return strings.Join(all, ", ")
}

type change func(*cloud)

func file(path, text string) change { return func(c *cloud) { c.write(path, text) } }

// override puts a line before the others of oned.conf, where it takes precedence.
func override(line string) change { return file(oned.OnedConf, line+"\n"+goodOned) }

func unitIs(name, active, file string) change {
	return func(c *cloud) { c.units[name] = unit{name, active, file} }
}

func both(changes ...change) change {
	return func(c *cloud) {
		for _, change := range changes {
			change(c)
		}
	}
}

func secondAddress(c *cloud) {
	c.service.Network.Addresses = append(c.service.Network.Addresses, netip.MustParsePrefix("10.5.0.10/24"))
}

// kept has settings that the setup must not change.
var kept = map[string]struct {
	change change
	want   string
}{
	"all is correct":                 {both(), ""},
	"a name in DNS":                  {both(override(`hostname = cloud.example.org`), func(c *cloud) { c.running.HostName = "cloud.example.org" }), ""},
	"a name of a node":               {override(`HOSTNAME = "old.example.org"`), "BAD hostname"},
	"an address of a node":           {override(`HOSTNAME = "10.0.0.2"`), "BAD hostname"},
	"an unknown name":                {override(`HOSTNAME = "typo"`), "BAD hostname"},
	"an address behind NAT":          {override(`HOSTNAME = "192.0.2.1"`), "note hostname"},
	"Windows line endings":           {override("HOSTNAME = \"10.0.0.10\"\r"), "BAD hostname"},
	"a syntax error":                 {override("DB = ["), "BAD oned.conf"},
	"the container's name is in DNS": {both(override(`HOSTNAME = ""`), file(kernelHostName, "cloud.example.org\n")), ""},
	"two addresses":                  {both(file(oned.OnedConf, stockOned), secondAddress), "BAD hostname, note monitor address, BAD onegate endpoint"},
	"hosts report to loopback":       {file(oned.MonitorConf, `NETWORK = [ MONITOR_ADDRESS = "127.0.0.1" ]`), "BAD monitor address"},
	"monitord listens on a node":     {file(oned.MonitorConf, `NETWORK = [ ADDRESS = "10.0.0.1", MONITOR_ADDRESS = "auto" ]`), "BAD monitor address"},
	"SQLite":                         {both(override(`DB = [ BACKEND = "sqlite" ]`), unitIs("mariadb.service", "active", "disabled")), "note database"},
	"a database on a node":           {override(`DB = [ BACKEND = "mysql", SERVER = "n2" ]`), "BAD database"},
	"a database elsewhere":           {override(`DB = [ BACKEND = "mysql", SERVER = "db" ]`), "note database"},
	"a masked unit":                  {unitIs("opennebula-flow.service", "active", "masked"), "BAD unit opennebula-flow.service"},
	"a failed unit":                  {unitIs("opennebula-flow.service", "failed", "enabled"), "BAD unit opennebula-flow.service"},
	"a stopped unit":                 {unitIs("opennebula-flow.service", "inactive", "enabled"), "note unit opennebula-flow.service"},
	"a unit that oned starts":        {unitIs("opennebula-hem.service", "active", "disabled"), ""},
	"OneGate's file is from before 7.4": {
		both(file(gateConf, ":host: 0.0.0.0\n:port: 5030\n"), func(c *cloud) { c.version = "7.4.0" }), "BAD onegate address",
	},
	"no hook server":                 {unitIs("opennebula-hem.service", "failed", "disabled"), "BAD unit opennebula-hem.service"},
	"OneGate is not used":            {both(unitIs(gateUnit, "inactive", "disabled"), file(gateConf, ":host: 127.0.0.1\n"), override("ONEGATE_ENDPOINT =")), ""},
	"OneGate behind a reverse proxy": {both(file(gateConf, ":host: 127.0.0.1\n"), override(`ONEGATE_ENDPOINT = "https://10.0.0.10"`)), "note onegate endpoint, note onegate address"},
	"the hosts' proxy leads to a node": {both(override(`ONEGATE_ENDPOINT = "http://169.254.16.9:5030"`),
		file(networkConf, keeping+":tproxy:\n- :service_port: 5030\n  :remote_addr: 10.0.0.1\n  :remote_port: 5030\n")), "BAD onegate endpoint"},
	"a proxy without an endpoint": {both(override("ONEGATE_ENDPOINT ="),
		file(networkConf, keeping+":tproxy:\n- :service_port: 5030\n  :remote_addr: 10.0.0.10\n")), "BAD onegate endpoint"},
	"one host in BRIDGE_LIST":       {func(c *cloud) { c.datastores[0].Bridges = []string{"n1"} }, "note datastore images"},
	"no BRIDGE_LIST in that Ceph":   {func(c *cloud) { c.datastores[1].Bridges, c.datastores[1].Monitors = nil, "other" }, "BAD datastore system"},
	"a host that is not a node":     {func(c *cloud) { c.hosts[1].Name = "kvm7" }, "BAD name kvm7"},
	"a node with two other links":   {func(c *cloud) { c.hosts[1].Name = "n3" }, "BAD name n3"},
	"an alias of SSH":               {file(hostsFile, "10.0.0.2 n2\n"), "note name n1"},
	"the name of the old front-end": {file(hostsFile, "127.0.1.1 n1\n10.0.0.2 n2\n"), "BAD name n1"},
	"DNS does not respond":          {file("/bin/getent", "#!/bin/sh\nexit 124\n"), "note names"},
	"another bridge":                {both(file(networkConf, ""), func(c *cloud) { c.networks[0].Bridge = "br1" }), ""},
	"a network without PHYDEV":      {both(file(networkConf, ""), func(c *cloud) { c.networks[0].Device = "" }), ""},
	"no node is a host":             {both(file(networkConf, ""), func(c *cloud) { c.hosts = []oned.Host{{Name: "192.0.2.7"}} }), ""},
	"the network keeps its bridge":  {both(file(networkConf, ""), func(c *cloud) { c.networks[0].Conf = "a=b, keep_empty_bridge= YES" }), ""},
	"the network deletes it":        {func(c *cloud) { c.networks[0].Conf = "keep_empty_bridge=No" }, "BAD bridge"},
	"the last YAML key counts":      {file(networkConf, "\uFEFF:keep_empty_bridge: false\r\n:keep_empty_bridge: yes\r\n"), ""},
	"invalid YAML":                  {file(networkConf, keeping+"\t:a: ["), "BAD bridge"},
}

func TestSettingsThatAreKept(t *testing.T) {
	for name, row := range kept {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCloud(t)
			row.change(c)
			before := c.contents()
			if got := c.problems(); got != row.want {
				t.Errorf("got %q, want %q: %+v", got, row.want, c.check())
			}
			if did := c.fix(); len(did) > 0 || !maps.Equal(before, c.contents()) {
				t.Errorf("the setup did %q", did)
			}
		})
	}
}

func TestSettingsThatAreCorrected(t *testing.T) {
	long := strings.Repeat("# as long as the file of the packages\n", 3500) + stockOned
	for name, row := range map[string]struct {
		change        change
		before, after string // the problems
		path, text    string // the changed file
	}{
		"oned.conf of the packages": {
			both(file(oned.OnedConf, long), func(c *cloud) { c.running = oned.Endpoints{} }),
			"BAD hostname, BAD onegate endpoint", "note hostname, note onegate endpoint",
			oned.OnedConf, long + "HOSTNAME = \"10.0.0.10\"\nONEGATE_ENDPOINT = \"http://10.0.0.10:5030\"\n",
		},
		"a group can rank itself": {
			file(oned.OnedConf, strings.TrimSuffix(goodOned, restricted)), "note group priority", "",
			oned.OnedConf, goodOned,
		},
		"no monitor address": {
			file(oned.MonitorConf, "NETWORK = [\n PORT = 1\n]\n"), "BAD monitor address", "",
			oned.MonitorConf, "NETWORK = [\n    MONITOR_ADDRESS = \"10.0.0.10\",\n PORT = 1\n]\n",
		},
		"OneGate 7.0": {
			file(gateConf, "# :host: 127.0.0.1\r\n:host: '127.0.0.1' # mine\r\n"), "BAD onegate address", "",
			gateConf, "# :host: 127.0.0.1\r\n:host: '0.0.0.0' # mine\r\n",
		},
		"OneGate 7.4": {
			both(file(gateConf, ":host: 0.0.0.0\n:server:\n  :port: 5030\n  :bind: 127.0.0.1\n"), func(c *cloud) { c.version = "7.4.0" }), "BAD onegate address", "",
			gateConf, ":host: 0.0.0.0\n:server:\n  :port: 5030\n  :bind: 0.0.0.0\n",
		},
		"units that were only started": {
			change: both(unitIs(gateUnit, "active", "enabled-runtime"), unitIs("mariadb.service", "active", "disabled")),
			before: "BAD unit opennebula-gate.service, BAD unit mariadb.service",
		},
		"the system datastore": {change: func(c *cloud) { c.datastores[1].Bridges = nil }, before: "BAD datastore system"},
		"a node's name":        {file(hostsFile, "10.0.0.1 n1"), "BAD name n2", "", hostsFile, "10.0.0.1 n1\n10.0.0.2 n2\n"},
		"no hosts yet": {
			both(file(hostsFile, ""), func(c *cloud) { c.hosts = nil }), "note name n1, note name n2, note name n3", "note name n3",
			hostsFile, "10.0.0.1 n1\n10.0.0.2 n2\n",
		},
		"the default for bridges": {
			both(file(networkConf, ":keep_empty_bridge: false # mine\n"), func(c *cloud) { c.networks[0].Conf = "keep_empty_bridge = true" }), "BAD bridge", "",
			networkConf, ":keep_empty_bridge: true # mine\n",
		},
		"the hosts have an old copy": {change: file(hostCopy, ":keep_empty_bridge: false\n"), before: "BAD bridge"},
		"the front-end and the hosts have the default": {
			both(file(hostCopy, ""), file(networkConf, "# it's $HOME, 100%\n")), "BAD bridge", "", networkConf, "# it's $HOME, 100%\n" + keeping,
		},
		"a key that is not a symbol": {file(networkConf, "keep_empty_bridge: true"), "BAD bridge", "", networkConf, "keep_empty_bridge: true\n" + keeping},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCloud(t)
			row.change(c)
			want := c.contents()
			if got := c.problems(); got != row.before || !maps.Equal(want, c.contents()) {
				t.Errorf("before the setup: got %q, want %q and no change", got, row.before)
			}
			did := c.fix()
			if row.path != "" {
				if backup, err := os.ReadFile(c.root + row.path + oned.BackupSuffix); string(backup) != want[row.path] {
					t.Errorf("the backup differs from the original: %v", err)
				}
				want[row.path] = row.text
			}
			if got := c.contents(); !maps.Equal(got, want) {
				t.Errorf("after %q the files are %.300q", did, got)
			}
			if got, again := c.problems(), c.fix(); got != row.after || len(again) > 0 {
				t.Errorf("after %q: got %q, want %q, and the next setup did %q", did, got, row.after, again)
			}
		})
	}
}

func TestFixKeepsAConcurrentEdit(t *testing.T) {
	c := newCloud(t)
	c.write(oned.OnedConf, stockOned)
	found := c.site().checkHostName(t.Context())
	c.write(oned.OnedConf, stockOned+"PORT = 1\n")
	if _, err := found[0].fix(t.Context()); err == nil || c.contents()[oned.OnedConf] != stockOned+"PORT = 1\n" {
		t.Errorf("the edit is lost: %v", err)
	}
}

func TestFixKeepsALink(t *testing.T) {
	c := newCloud(t)
	c.write("/managed", "")
	if err := errors.Join(os.Remove(c.root+networkConf), os.Symlink(c.root+"/managed", c.root+networkConf)); err != nil {
		t.Fatal(err)
	}
	if did := c.fix(); len(did) != 1 || !strings.Contains(did[0], "symbolic link") || c.problems() != "BAD bridge" {
		t.Errorf("the setup did %q", did)
	}
}

// TestNoFixAfterAFailedRead: the file that can't be read has a proxy, for which the endpoint would be wrong.
func TestNoFixAfterAFailedRead(t *testing.T) {
	c := newCloud(t)
	kept["a proxy without an endpoint"].change(c)
	before, site, errLost := c.contents(), c.site(), errors.New("lost")
	site.Files.Exec = func(ctx context.Context, as oned.User, argv []string, in io.Reader) (int, string, error) {
		if slices.Contains(argv, networkConf) {
			return -1, "", errLost
		}
		return c.exec(ctx, as, argv, in)
	}
	if did, err := site.Fix(t.Context()); !errors.Is(err, errLost) || !maps.Equal(before, c.contents()) {
		t.Errorf("the setup did %q, %v", did, err)
	}
	if _, err := site.Check(t.Context()); !errors.Is(err, errLost) {
		t.Errorf("the check returned %v", err)
	}
}
