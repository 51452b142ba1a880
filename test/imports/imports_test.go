// Package imports tests the dependencies between packages: a package imports only lower ones, and only
// two drivers use cgo.
package imports

import (
	"encoding/json"
	"errors"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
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

// layers are the folders of pkg that are no feature, from the lowest to the highest. Each may import those
// before it. A feature may import all of them. The folder of the same name in internal belongs to the same layer.
var layers = []string{"core", "base", "drive", "node", "cluster", "operate"}

// features has each feature, and what it may import of other features.
var features = map[string][]string{
	"volume":       nil,
	"opennebula":   nil,
	"pacemaker":    nil,
	"notify":       nil,
	"availability": nil,
	"planned":      {"opennebula", "volume"},                                                   // it has VMs moved, stopped and started, and upgrades rolled back
	"web":          {"volume", "pacemaker", "availability", "opennebula", "planned", "notify"}, // the page shows their parts of a status
	"install":      {"volume", "notify/notifier", "opennebula/faststart"},
}

// only has the packages on which a guarantee rests if all else has failed, and all that they may import.
var only = map[string][]string{
	"node/release":              {"core", "base/atomicfile"},                                                                                                        // I7
	"node/guard":                {"core", "base", "node/release"},                                                                                                   // I5
	"node/agent":                {"core", "base", "node/release", "node/worker"},                                                                                    // I4
	"cluster/replica":           {"core", "base", "cluster/api", "cluster/wire"},                                                                                    // commits, and decides nothing
	"opennebula/reconcile":      {"core", "drive/libvirt", "drive/oned", "opennebula", "opennebula/internal/power", "opennebula/internal/vmstate", "operate/event"}, // decides, and does no I/O
	"operate/diagnosis":         {"core", "base", "cluster/table", "operate/outage", "operate/event", "operate/op", "operate/whatif"},
	"operate/outage":            {"core", "operate/event"},
	"operate/outage/outagetest": {"core", "operate/event"},
	"operate/whatif":            {"core", "base"}, // changes nothing
}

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
	cmd := exec.Command("go", append([]string{"list", "-e", "-json=ImportPath,Imports,Deps,CgoFiles"}, args...)...)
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

// layerPath returns the path of a package below pkg or internal, which begins with its layer or feature. Any other
// package of this module keeps its path with a slash before it, so that it is below no layer.
func layerPath(importPath string) (name string, isOwn bool) {
	inside, isOwn := strings.CutPrefix(importPath, module)
	for _, top := range []string{"pkg/", "internal/"} {
		if name, ok := strings.CutPrefix(inside, top); ok {
			return name, isOwn
		}
	}
	return "/" + inside, isOwn
}

// allowed returns the folders that a package may import. It returns false for a new folder.
func allowed(name string) ([]string, bool) {
	if list, strict := only[name]; strict {
		return list, true
	}
	folder, _, _ := strings.Cut(name, "/")
	if others, isFeature := features[folder]; isFeature {
		return slices.Concat(layers, []string{folder}, others), true
	}
	at := slices.Index(layers, folder)
	return layers[:at+1], at >= 0
}

func TestImportsPointDown(t *testing.T) {
	for _, p := range listWithCgo(t, "./pkg/...", "./internal/...") {
		name, _ := layerPath(p.ImportPath)
		may, known := allowed(name)
		if !known {
			t.Errorf("%s is in a new folder: move it into a layer, or add the folder to the features of this test", p.ImportPath)
			continue
		}
		for _, i := range p.Imports {
			imported, isOwn := layerPath(i)
			if isOwn && !below(imported, may...) {
				t.Errorf("%s imports %s, and may import only %s", name, imported, strings.Join(may, ", "))
			}
		}
	}
}

// TestNamesAreUnique: the rules of this file tell packages apart by their path below pkg or internal.
func TestNamesAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, p := range listWithCgo(t, "./pkg/...", "./internal/...") {
		name, _ := layerPath(p.ImportPath)
		if seen[name] {
			t.Errorf("%s exists in both pkg and internal", name)
		}
		seen[name] = true
	}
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
			name, _ := layerPath(strings.Trim(i.Path.Value, `"`))
			if below(name, slices.Collect(maps.Keys(features))...) {
				t.Errorf("%s imports the feature %s: let it register what it needs, see pkg/operate/feature", path, name)
			}
		}
	}
}

// TestFoldersAreDescribed: each folder of pkg says what is decided there.
func TestFoldersAreDescribed(t *testing.T) {
	for _, folder := range slices.AppendSeq(slices.Clone(layers), maps.Keys(features)) {
		docs, _ := filepath.Glob(filepath.Join("../../*", folder, "doc.go")) // the pattern is valid
		_, noReadme := os.Stat(filepath.Join("../../pkg", folder, "README.md"))
		if len(docs) == 0 && noReadme != nil {
			t.Errorf("%s has neither doc.go nor README.md", folder)
		}
	}
}

// driverOf returns the driver to which a package belongs, or "" for a package that is in no driver.
func driverOf(importPath string) string {
	name, isOwn := layerPath(importPath)
	inDrive, isDriver := strings.CutPrefix(name, "drive/")
	if !isOwn || !isDriver {
		return ""
	}
	driver, _, _ := strings.Cut(inDrive, "/")
	return driver
}

func TestDriversNeverImportEachOther(t *testing.T) {
	for _, p := range listWithCgo(t, "./pkg/drive/...", "./internal/drive/...") {
		own := driverOf(p.ImportPath)
		for _, i := range p.Imports {
			other := driverOf(i)
			if own == "lxc" && other == "apparmor" {
				continue // the helper that starts a container also loads its profile
			}
			if other != "" && other != own {
				t.Errorf("driver %s imports driver %s", own, other)
			}
		}
	}
}

// TestDriversLinkNothingAboveThem also covers indirect imports, and the drivers that need cgo or the tag lab.
func TestDriversLinkNothingAboveThem(t *testing.T) {
	for _, p := range listWithCgo(t, "-tags=lab", "./pkg/drive/...", "./internal/drive/...") {
		for _, dependency := range p.Deps {
			linked, isOwn := layerPath(dependency)
			if isOwn && !below(linked, "core", "base", "drive") {
				t.Errorf("%s links %s", strings.TrimPrefix(p.ImportPath, module), linked)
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
	may := []string{"pkg/core", "pkg/base", "internal/base/phrase", "pkg/node/release", "pkg/cluster/api", "pkg/cluster/wire/format1", "pkg/operate/op", "pkg/pacemaker/ocf"}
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
		if slices.Contains(p.Deps, module+"pkg/pacemaker/daemon") {
			t.Error("./cmd/keepone links pkg/pacemaker/daemon")
		}
	}
}

// TestSimulatorIsForTests: no installed program links it.
func TestSimulatorIsForTests(t *testing.T) {
	for _, p := range listWithCgo(t, "./pkg/...", "./internal/...", "./cmd/...", "./resource-agents/...", "./fencing/...") {
		if slices.Contains(p.Imports, module+"test/sim") {
			t.Errorf("%s imports test/sim", strings.TrimPrefix(p.ImportPath, module))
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
