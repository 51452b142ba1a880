// Package imports tests the dependencies between packages: a package imports only those below it in the tree.
package imports

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/keepone-ha/keepone/"

// pkg is what `go list -json` says of a package.
type pkg struct {
	ImportPath     string
	Name, Doc, Dir string
	GoFiles        []string
	Imports        []string
	Deps           []string
	CgoFiles       []string
}

// shared lists the folders of pkg that are no feature, from the lowest to the highest. Each may import those before it.
var shared = []string{"core", "base", "driver", "network", "storage", "history", "whatif", "api", "node", "config", "cluster", "status", "admin"}

// features has each feature, and what it may import of other features. A feature may import all shared folders.
var features = map[string][]string{
	"availability": nil,
	"notify":       nil,
	"volume":       nil,
	"pacemaker":    nil,
	"opennebula":   nil,
	"plan":         {"opennebula"},
	"roll":         {"opennebula", "plan"},
	"power":        {"volume", "opennebula", "plan", "roll"}, // it also rolls upgrades back, and registers rolls
	"install":      {"notify", "volume", "opennebula", "plan"},
	"web":          {"availability", "notify", "volume", "pacemaker", "opennebula", "plan"}, // the page shows their parts of a status
}

// only has the packages on which a guarantee rests if all else has failed, and all that they may import. A name that ends
// with a slash includes the packages below it.
var only = map[string][]string{
	"node/release":    {"core", "base/atomicfile"},                                                                                                     // I7
	"node/guard":      {"core", "base/", "node/release"},                                                                                               // I5
	"node/agent":      {"core", "base/", "driver/lxc/lxcspec", "driver/share", "storage", "node/release", "node/helper", "node/sshgate", "node/stall"}, // I4
	"node/stall":      {"core"},
	"cluster/replica": {"core", "base/", "cluster/rpc", "cluster/wire/"}, // commits, and decides nothing

	// These do no I/O.
	"storage/takeover":     {"core", "base/", "storage"},
	"history/outage":       {"core", "history"},
	"whatif":               {"core", "storage/ceph"},
	"status":               {"core", "base/", "storage/ceph", "history/", "whatif", "api", "cluster/table"},
	"opennebula/reconcile": {"core", "driver/libvirt", "driver/oned", "history", "opennebula", "opennebula/hoststate", "opennebula/vmstate"},
}

// drivers has the folders whose packages connect keepone to an outside program or device, and driverUses the few cases in
// which one may import another.
var (
	drivers = []string{
		"driver", "network/firewall", "network/hostnet", "network/netif", "network/ovs", "storage/blockfs", "storage/cephcli",
		"storage/cephmon", "storage/dmcache", "storage/imagefs", "storage/krbd", "storage/lun", "storage/rbd",
	}
	driverUses = map[string][]string{
		"driver/apparmor": {"driver/lxc/lxcspec"},
		"driver/lxc":      {"driver/apparmor", "driver/share"},
		"storage/rbd":     {"storage/imagefs", "storage/krbd"},
	}
)

func list(t *testing.T, args ...string) []pkg {
	t.Helper()
	return goList(t, "CGO_ENABLED=0", args...)
}

func listWithCgo(t *testing.T, args ...string) []pkg {
	t.Helper()
	return goList(t, "CGO_ENABLED=1", args...)
}

func goList(t *testing.T, env string, args ...string) []pkg {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-e", "-json=ImportPath,Name,Doc,Dir,GoFiles,Imports,Deps,CgoFiles"}, args...)...)
	cmd.Dir = "../.."
	cmd.Env = append(cmd.Environ(), env)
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

// below reports whether a package is one of the folders, or in one.
func below(name string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool { return name == folder || strings.HasPrefix(name, folder+"/") })
}

// pkgPath returns the path of a package below pkg. Any other package of this module keeps its path with a slash before it.
func pkgPath(importPath string) (name string, isOwn bool) {
	inside, isOwn := strings.CutPrefix(importPath, module)
	if name, ok := strings.CutPrefix(inside, "pkg/"); ok {
		return name, isOwn
	}
	return "/" + inside, isOwn
}

// allowed returns the folders that a package may import. It returns false for a new folder.
func allowed(name string) ([]string, bool) {
	folder, _, _ := strings.Cut(name, "/")
	if others, isFeature := features[folder]; isFeature {
		return slices.Concat(shared, []string{folder}, others), true
	}
	at := slices.Index(shared, folder)
	return shared[:at+1], at >= 0
}

func TestImportsPointDown(t *testing.T) {
	for _, p := range listWithCgo(t, "-tags=lab", "./pkg/...") {
		name, _ := pkgPath(p.ImportPath)
		may, known := allowed(name)
		if !known {
			t.Errorf("%s is in a new folder: move it, or add the folder to this test", p.ImportPath)
			continue
		}
		for _, i := range p.Imports {
			if imported, isOwn := pkgPath(i); isOwn && !below(imported, may...) {
				t.Errorf("%s imports %s, and may import only %s", name, imported, strings.Join(may, ", "))
			}
		}
	}
}

func TestSomePackagesImportLittle(t *testing.T) {
	for name, may := range only {
		for _, i := range list(t, "./pkg/"+name)[0].Imports {
			imported, isOwn := pkgPath(i)
			isListed := slices.ContainsFunc(may, func(listed string) bool {
				folder, isTree := strings.CutSuffix(listed, "/")
				return imported == folder || (isTree && below(imported, folder))
			})
			if isOwn && !isListed {
				t.Errorf("%s imports %s, and may import only %s", name, imported, strings.Join(may, ", "))
			}
		}
	}
}

// Each name has one owner, and each package says its job.
func TestOneTree(t *testing.T) {
	for _, p := range listWithCgo(t, "-tags=lab", "./pkg/...") {
		name, _ := pkgPath(p.ImportPath)
		if slices.Contains(strings.Split(name, "/"), "internal") {
			t.Errorf("%s is internal", name)
		}
		if !strings.HasPrefix(p.Doc, "Package "+p.Name+" ") {
			t.Errorf("the comment of %s begins with %q", name, p.Doc)
		}
		for _, file := range slices.Concat(p.GoFiles, p.CgoFiles) {
			for _, alias := range aliasesIn(t, filepath.Join(p.Dir, file)) {
				t.Errorf("%s.%s is an alias: import the package that owns the type", name, alias)
			}
		}
	}
}

// aliasesIn returns the aliases for types of other packages.
func aliasesIn(t *testing.T, path string) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.TypeSpec); ok && spec.Assign.IsValid() {
			if _, isForeign := spec.Type.(*ast.SelectorExpr); isForeign {
				names = append(names, spec.Name.Name)
			}
		}
	}
	return names
}

// TestFeaturesRegister: one file of the daemon's wiring names the features.
func TestFeaturesRegister(t *testing.T) {
	files, err := filepath.Glob("../../cmd/keeponed/app/*.go")
	if err != nil || len(files) < 2 {
		t.Fatalf("%d files: %v", len(files), err)
	}
	for _, path := range files {
		if filepath.Base(path) == "features.go" || strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range file.Imports {
			name, _ := pkgPath(strings.Trim(i.Path.Value, `"`))
			if below(name, slices.Collect(maps.Keys(features))...) {
				t.Errorf("%s imports the feature %s: let it register what it needs, see pkg/admin/plugin", path, name)
			}
		}
	}
}

// driverOf returns the driver to which a package belongs, or "" for a package that is in no driver.
func driverOf(name string) string {
	if !below(name, drivers...) {
		return ""
	}
	return strings.Join(strings.Split(name, "/")[:2], "/")
}

func TestDriversNeverImportEachOther(t *testing.T) {
	for _, p := range listWithCgo(t, "./pkg/...") {
		name, _ := pkgPath(p.ImportPath)
		own := driverOf(name)
		for _, i := range p.Imports {
			imported, _ := pkgPath(i)
			other := driverOf(imported)
			if own != "" && other != "" && other != own && !slices.Contains(driverUses[own], imported) {
				t.Errorf("driver %s imports driver %s", name, imported)
			}
		}
	}
}

func TestRaftIsKnownToReplicaAlone(t *testing.T) {
	for _, p := range listWithCgo(t, "./...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, i := range p.Imports {
			if strings.HasPrefix(i, "github.com/hashicorp/raft") && name != "pkg/cluster/replica" {
				t.Errorf("%s imports %s", name, i)
			}
		}
	}
}

// TestResourceAgentsKnowLittle: they need only a socket, the kernel and the records.
func TestResourceAgentsKnowLittle(t *testing.T) {
	may := []string{"pkg/core", "pkg/base", "pkg/node/release", "pkg/cluster/rpc", "pkg/cluster/wire/format1", "pkg/api", "pkg/pacemaker/ocf"}
	for _, p := range list(t, "./resource-agents/...", "./pkg/pacemaker/ocf/...") {
		for _, i := range p.Imports {
			if inside, ok := strings.CutPrefix(i, module); ok && !below(inside, may...) && inside != "pkg/pacemaker" {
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
	heavy := []string{"github.com/hashicorp/raft", "github.com/ceph/go-ceph", "github.com/lxc/go-lxc", "github.com/prometheus/"}
	for program, more := range map[string][]string{
		"./cmd/keepone":           nil,
		"./cmd/keepone-host":      {"github.com/spf13/cobra", module + "pkg/core"},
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
		if slices.Contains(p.Deps, module+"pkg/pacemaker/daemon") {
			t.Error("./cmd/keepone links pkg/pacemaker/daemon")
		}
	}
}

// TestSimulatorIsForTests: no installed program links it.
func TestSimulatorIsForTests(t *testing.T) {
	for _, p := range listWithCgo(t, "./pkg/...", "./cmd/...", "./resource-agents/...", "./fencing/...") {
		if slices.Contains(p.Imports, module+"test/sim") {
			t.Errorf("%s imports test/sim", strings.TrimPrefix(p.ImportPath, module))
		}
	}
}

func TestCoreIsPure(t *testing.T) {
	for _, p := range list(t, "./pkg/core") {
		for _, i := range p.Imports {
			switch i {
			case "cmp", "errors", "fmt", "maps", "net/netip", "reflect", "slices", "strconv", "strings", "time":
			default:
				t.Errorf("pkg/core imports %s", i)
			}
		}
	}
}

func TestDecisionsAboutVMsArePure(t *testing.T) {
	for _, p := range list(t, "./pkg/opennebula/restart/decide") {
		for _, i := range p.Imports {
			if slices.Contains([]string{"context", "log/slog", "os", "sync", module + "pkg/base/clock"}, i) {
				t.Errorf("pkg/opennebula/restart/decide imports %s", i)
			}
		}
	}
}

// What the cases of several features share belongs in test/harness.
func TestCasesAreImportedOnlyByTheirList(t *testing.T) {
	for _, p := range list(t, "./test/...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, i := range p.Imports {
			if name != "test/cases" && below(strings.TrimPrefix(i, module), "test/cases") {
				t.Errorf("%s imports %s", name, i)
			}
		}
	}
}
