// Package imports tests the dependencies between packages: a package imports only lower ones, and only
// two drivers use cgo.
package imports

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/keepone-ha/keepone/"

// pkg is what `go list -json` says of a package.
type pkg struct {
	ImportPath string
	Imports    []string
	Deps       []string
	CgoFiles   []string
}

// may lists what each package may import of the project. A new package needs an entry.
var may = map[string][]string{
	"pkg/core":       {},
	"pkg/atomicfile": {},
	"pkg/boottime":   {},
	"pkg/clock":      {},
	"pkg/version":    {},
	"pkg/terminal":   {},
	"pkg/journal":    {"pkg/terminal"},
	"pkg/keyring":    {},
	"pkg/hostsocket": {},
	"pkg/wire":       {"pkg/core"},
	"pkg/pki":        {"pkg/atomicfile", "pkg/core"},
	"pkg/ceph":       {"pkg/core"},
	"pkg/op":         {"pkg/ceph", "pkg/core"},
	"pkg/worker":     {"pkg/ceph", "pkg/core", "pkg/drive"},
	"pkg/config":     {"pkg/core", "pkg/release"},
	"pkg/backup":     {"pkg/atomicfile", "pkg/core"},
	"pkg/adopt":      {"pkg/atomicfile", "pkg/core", "pkg/drive/debian", "pkg/drive/libvirt", "pkg/faststart"},
	"pkg/release":    {"pkg/atomicfile", "pkg/core"},
	"pkg/guard":      {"pkg/atomicfile", "pkg/clock", "pkg/core", "pkg/boottime", "pkg/release", "pkg/version"},
	"pkg/api":        {"pkg/core", "pkg/pki"},
	"pkg/replica":    {"pkg/core", "pkg/boottime", "pkg/wire"},
	"pkg/observe":    {"pkg/core", "pkg/boottime", "pkg/clock", "pkg/guard"},
	"pkg/leader":     {"pkg/boottime", "pkg/clock", "pkg/core", "pkg/fence", "pkg/guard", "pkg/observe", "pkg/replica"},
	"pkg/agent":      {"pkg/clock", "pkg/core", "pkg/release", "pkg/worker"},
	"pkg/fence":      {"pkg/clock", "pkg/core", "pkg/boottime", "pkg/drive/ipmi", "pkg/worker"},
	"pkg/pacemaker": {
		"pkg/agent", "pkg/api", "pkg/boottime", "pkg/clock", "pkg/core", "pkg/drive/corosync", "pkg/drive/ipmi", "pkg/drive/pacemaker", "pkg/fence",
		"pkg/op", "pkg/pacemaker/setup", "pkg/release",
	},
	"pkg/membership": {
		"pkg/atomicfile", "pkg/api", "pkg/clock", "pkg/config", "pkg/core", "pkg/pki", "pkg/replica", "pkg/requests",
	},
	"pkg/requests": {
		"pkg/api", "pkg/ceph", "pkg/clock", "pkg/config", "pkg/core", "pkg/drill", "pkg/drive/libvirt", "pkg/drive/opennebula", "pkg/drive/pacemaker", "pkg/faststart/driver", "pkg/frontend", "pkg/op", "pkg/pacemaker", "pkg/pacemaker/setup", "pkg/pki",
		"pkg/reconcile", "pkg/rehearsal", "pkg/release", "pkg/replica", "pkg/report", "pkg/snapshot", "pkg/whatif", "pkg/worker",
	},
	"pkg/reconcile":       {"pkg/core", "pkg/drive/libvirt", "pkg/drive/opennebula", "pkg/op"},
	"pkg/rehearsal":       {"pkg/atomicfile", "pkg/core", "pkg/faststart/driver", "pkg/worker"},
	"pkg/backup/place":    {"pkg/backup", "pkg/core", "pkg/drive", "pkg/drive/cephcli", "pkg/drive/restic"},
	"pkg/snapshot":        {"pkg/ceph", "pkg/clock", "pkg/core"},
	"pkg/status":          {"pkg/boottime", "pkg/core", "pkg/guard", "pkg/op", "pkg/release"},
	"pkg/fence/relay":     {"pkg/api", "pkg/clock", "pkg/core", "pkg/op"},
	"pkg/pacemaker/setup": {"pkg/core", "pkg/release"},
	"pkg/report":          {"pkg/backup", "pkg/ceph", "pkg/core", "pkg/op", "pkg/terminal", "pkg/whatif"},
	"pkg/whatif":          {"pkg/ceph", "pkg/core"},
	"pkg/drill":           {"pkg/clock", "pkg/core", "pkg/op", "pkg/report", "pkg/whatif"},
	"pkg/drive":           {},
	"pkg/drive/corosync":  {"pkg/core", "pkg/drive"},
	"pkg/drive/ipmi":      {"pkg/boottime", "pkg/drive"},
	"pkg/drive/pacemaker": {"pkg/core", "pkg/drive"},
	"pkg/drive/netif":     {"pkg/core", "pkg/drive"},
	"pkg/drive/probe":     {"pkg/core", "pkg/drive", "pkg/xmlrpc"},
	"pkg/drive/blockfs":   {"pkg/drive", "pkg/worker"},
	"pkg/drive/debian":    {"pkg/drive", "pkg/faststart"},
	"pkg/drive/watchdog":  {},
	"pkg/drive/dpkg":      {"pkg/drive"},
	"pkg/drive/libvirt":   {"pkg/drive"},
	"pkg/drive/localbmc":  {"pkg/drive"},
	"pkg/drive/hostnet":   {},
	"pkg/drive/firewall":  {"pkg/drive"},
	"pkg/drive/dmcache":   {"pkg/core", "pkg/drive"},
	"pkg/drive/systemd":   {},
	"pkg/drive/pulse":     {},
	"pkg/drive/restic":    {"pkg/drive"},
	"pkg/drive/cephcli":   {"pkg/drive", "pkg/keyring", "pkg/monhost"},
	"pkg/monhost":         {"pkg/atomicfile"},
	"pkg/pace":            {"pkg/clock"},
	"pkg/drive/cephmon":   {},
	"pkg/drive/notifier":  {"pkg/drive", "pkg/notify"},
	"pkg/bridge":          {"pkg/atomicfile", "pkg/drive", "pkg/drive/hostnet", "pkg/drive/netif"},
	"pkg/notify":          {"pkg/clock", "pkg/core"},
	"pkg/cephnotify":      {"pkg/clock", "pkg/core", "pkg/worker"},
	"pkg/ocf":             {"pkg/clock", "pkg/terminal"},
	"pkg/ocf/node":        {"pkg/atomicfile", "pkg/api", "pkg/clock", "pkg/core", "pkg/ocf", "pkg/op", "pkg/release"},
	"pkg/ocf/rbd":         {"pkg/clock", "pkg/core", "pkg/ocf", "pkg/ocf/node", "pkg/op", "pkg/version"},
	"pkg/ocf/container":   {"pkg/clock", "pkg/core", "pkg/ocf", "pkg/ocf/node", "pkg/op", "pkg/version"},
	"pkg/ocf/controller":  {"pkg/clock", "pkg/core", "pkg/ocf", "pkg/ocf/node", "pkg/op", "pkg/version"},

	"pkg/xmlrpc":           {"pkg/core"},
	"pkg/drive/opennebula": {"pkg/core", "pkg/xmlrpc"},
	"pkg/frontend":         {"pkg/clock", "pkg/core", "pkg/drive/opennebula", "pkg/faststart", "pkg/faststart/driver", "pkg/op", "pkg/xmlrpc"},
	"pkg/faststart":        {},
	"pkg/faststart/driver": {},

	"pkg/web":        {"pkg/api", "pkg/ceph", "pkg/clock", "pkg/core", "pkg/op", "pkg/pki", "pkg/report", "pkg/web/page", "pkg/whatif"},
	"pkg/web/launch": {"pkg/api", "pkg/clock", "pkg/config", "pkg/core", "pkg/drive", "pkg/op", "pkg/pki"},
	"pkg/web/page":   {"pkg/core", "pkg/report", "pkg/terminal"},
	"pkg/metrics":    {"pkg/atomicfile", "pkg/api", "pkg/clock", "pkg/core", "pkg/op", "pkg/report", "pkg/version"},
	"pkg/readiness": {
		"pkg/activate/takeover", "pkg/boottime", "pkg/ceph", "pkg/cephnotify", "pkg/clock", "pkg/core", "pkg/drive/blockfs", "pkg/drive/dmcache", "pkg/drive/systemd", "pkg/fence", "pkg/monhost", "pkg/op", "pkg/pace", "pkg/release",
		"pkg/report", "pkg/version", "pkg/worker",
	},

	// The simulator is for tests: nothing of the product imports it.
	"pkg/sim": {
		"pkg/activate", "pkg/activate/takeover", "pkg/agent", "pkg/api", "pkg/backup", "pkg/boottime", "pkg/ceph", "pkg/clock", "pkg/core",
		"pkg/drive/corosync", "pkg/drive/ipmi", "pkg/drive/opennebula", "pkg/drive/pacemaker",
		"pkg/fence", "pkg/fence/relay",
		"pkg/guard", "pkg/leader", "pkg/observe", "pkg/ocf", "pkg/ocf/container", "pkg/ocf/controller", "pkg/ocf/node", "pkg/ocf/rbd", "pkg/op",
		"pkg/pacemaker", "pkg/pacemaker/setup", "pkg/readiness", "pkg/rehearsal", "pkg/release", "pkg/replica", "pkg/requests",
		"pkg/sim/rollback", "pkg/wire", "pkg/worker",
	},
	"pkg/sim/rollback": {"pkg/ceph", "pkg/worker"},
	"fencing/fence_keepone": {
		"pkg/api", "pkg/config", "pkg/core", "pkg/drive", "pkg/drive/ipmi", "pkg/fence", "pkg/fence/relay", "pkg/op", "pkg/pki",
		"pkg/terminal", "pkg/version",
	},
}

func list(t *testing.T, args ...string) []pkg {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-e", "-json=ImportPath,Imports,Deps,CgoFiles"}, args...)...)
	cmd.Dir = "../.."
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var all []pkg
	for d := json.NewDecoder(out); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestImportsPointDown(t *testing.T) {
	for _, p := range list(t, "./pkg/...", "./fencing/...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		allowed, named := may[name]
		if !named {
			if exempt(name) {
				continue
			}
			t.Errorf("%s is a new package: add what it may import to this test", name)
			continue
		}
		for _, i := range p.Imports {
			if inside, ok := strings.CutPrefix(i, module); ok && !slices.Contains(allowed, inside) {
				t.Errorf("%s imports %s, which is not below it", name, inside)
			}
		}
	}
}

// exempt reports whether a package needs no entry: it connects others, binds C, or helps tests.
func exempt(name string) bool {
	for _, prefix := range []string{"pkg/app", "pkg/activate", "pkg/drive/rbd", "pkg/drive/lxc"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return strings.HasSuffix(name, "test") || strings.HasSuffix(name, "pipenet")
}

func TestDriversNeverImportEachOther(t *testing.T) {
	for _, p := range list(t, "./pkg/drive/...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		own := strings.Join(strings.Split(name, "/")[:min(3, strings.Count(name, "/")+1)], "/")
		for _, i := range p.Imports {
			inside, ok := strings.CutPrefix(i, module+"pkg/drive/")
			if ok && !strings.HasPrefix("pkg/drive/"+inside, own) {
				t.Errorf("driver %s imports driver %s", name, inside)
			}
		}
	}
}

func TestRaftIsKnownToReplicaAlone(t *testing.T) {
	for _, p := range list(t, "./...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, i := range p.Imports {
			if strings.HasPrefix(i, "github.com/hashicorp/raft") && name != "pkg/replica" {
				t.Errorf("%s imports %s", name, i)
			}
		}
	}
}

// TestResourceAgentsKnowLittle: they need only a socket, the kernel and the records.
func TestResourceAgentsKnowLittle(t *testing.T) {
	allowed := []string{
		"pkg/ocf", "pkg/api", "pkg/atomicfile", "pkg/clock", "pkg/op", "pkg/release", "pkg/core", "pkg/terminal", "pkg/version",
		"pkg/ocf/node", "pkg/ocf/rbd", "pkg/ocf/container", "pkg/ocf/controller",
	}
	for _, p := range list(t, "./resource-agents/...", "./pkg/ocf/...") {
		for _, i := range p.Imports {
			if inside, ok := strings.CutPrefix(i, module); ok && !slices.Contains(allowed, inside) {
				t.Errorf("%s imports %s", strings.TrimPrefix(p.ImportPath, module), inside)
			}
		}
		if len(p.CgoFiles) > 0 {
			t.Errorf("%s binds C", p.ImportPath)
		}
	}
}

// TestSmallProgramsStaySmall: programs that must not fail, or must answer in milliseconds, do not link
// packages that cost memory and start time.
func TestSmallProgramsStaySmall(t *testing.T) {
	heavy := []string{"net/http", "github.com/hashicorp/raft", "github.com/ceph/go-ceph", "github.com/lxc/go-lxc", "github.com/prometheus/"}
	for program, more := range map[string][]string{
		"./cmd/keepone":           nil,
		"./cmd/keepone-host":      {"crypto/tls", "github.com/spf13/cobra", module + "pkg/core"},
		"./cmd/keepone-guard":     {"crypto/tls", "github.com/vishvananda/netlink", "github.com/spf13/cobra"},
		"./resource-agents/...":   {"github.com/vishvananda/netlink", "github.com/spf13/cobra"},
		"./fencing/fence_keepone": {"github.com/spf13/cobra"},
	} {
		for _, p := range list(t, program) {
			for _, d := range p.Deps {
				for _, h := range append(slices.Clone(heavy), more...) {
					if strings.HasPrefix(d, h) {
						t.Errorf("%s links %s", program, d)
					}
				}
			}
		}
	}
}

// TestSetupStandsAlone: `keepone` prints Pacemaker's configuration without the daemon's code for Pacemaker.
func TestSetupStandsAlone(t *testing.T) {
	for _, p := range list(t, "./cmd/keepone") {
		if slices.Contains(p.Deps, module+"pkg/pacemaker") {
			t.Error("./cmd/keepone links pkg/pacemaker")
		}
	}
}

// TestSimulatorIsForTests: no installed program links it.
func TestSimulatorIsForTests(t *testing.T) {
	for _, p := range list(t, "./pkg/...", "./cmd/...", "./resource-agents/...", "./fencing/...") {
		if slices.Contains(p.Imports, module+"pkg/sim") {
			t.Errorf("%s imports pkg/sim", strings.TrimPrefix(p.ImportPath, module))
		}
	}
}

func TestCoreIsPure(t *testing.T) {
	for _, p := range list(t, "./pkg/core") {
		for _, i := range p.Imports {
			switch i {
			case "cmp", "errors", "fmt", "maps", "net/netip", "reflect", "slices", "strings", "time":
			default:
				t.Errorf("pkg/core imports %s", i)
			}
		}
	}
}
