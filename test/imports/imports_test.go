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
// before it. A feature may import all of them.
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

// internal maps each package of pkg/internal to the folders that may import it.
var internal = map[string][]string{
	"apparmor":      {"drive/lxc", "volume"},
	"bootfiles":     {"drive/debian", "opennebula/faststart"},
	"cephkey":       {"drive", "node", "cluster", "operate", "install"},
	"containerspec": {"internal/apparmor", "drive", "node", "opennebula"},
	"diagnosis":     {"operate/report"},
	"fault":         {"internal", "drive", "node"},
	"outage":        {"internal/outage", "internal/diagnosis", "operate/report", "notify", "availability"},
	"ovs":           {"internal/segment"},
	"readahead":     {"node/activate"},
	"rollback":      {"drive", "node"},
	"segment":       {"node/container", "operate/readiness", "install"},
	"share":         {"drive/lxc", "operate/readiness", "volume"},
	"shell":         append(foldersAboveCore(), "internal"),
	"ssh":           {"install"},
	"storage":       {"internal", "drive", "node"},
	"takeover":      {"drive", "node"},
}

// foldersAboveCore returns all layers but core, and all features.
func foldersAboveCore() []string {
	return slices.AppendSeq(slices.Clone(layers[1:]), maps.Keys(features))
}

// only has the packages on which a guarantee rests if all else has failed, and all that they may import.
var only = map[string][]string{
	"node/release":               {"core", "base/atomicfile"},                                                                                                        // I7
	"node/guard":                 {"core", "base", "node/release"},                                                                                                   // I5
	"node/agent":                 {"core", "base", "node/release", "node/worker"},                                                                                    // I4
	"cluster/replica":            {"core", "base", "cluster/api", "cluster/wire"},                                                                                    // commits, and decides nothing
	"opennebula/reconcile":       {"core", "drive/libvirt", "drive/oned", "opennebula", "opennebula/internal/power", "opennebula/internal/vmstate", "operate/event"}, // decides, and does no I/O
	"internal/diagnosis":         {"core", "base", "cluster/table", "internal/outage", "operate/event", "operate/op", "operate/whatif"},
	"internal/outage":            {"core", "operate/event"},
	"internal/outage/outagetest": {"core", "operate/event"},
	"operate/whatif":             {"core", "base"}, // changes nothing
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

// allowed returns the folders that a package in pkg may import. It returns false for a new folder.
func allowed(name string) ([]string, bool) {
	if list, strict := only[name]; strict {
		return list, true
	}
	folders, known := lowerFolders(name)
	for _, shared := range slices.Sorted(maps.Keys(internal)) {
		if below(name, internal[shared]...) {
			folders = append(folders, "internal/"+shared)
		}
	}
	return folders, known
}

// lowerFolders returns the folders that a package may import because of its place in the layers.
func lowerFolders(name string) ([]string, bool) {
	folder, rest, _ := strings.Cut(name, "/")
	if others, isFeature := features[folder]; isFeature {
		return slices.Concat(layers, []string{folder}, others), true
	}
	if folder == "internal" {
		shared, _, _ := strings.Cut(rest, "/")
		_, known := internal[shared]
		// These packages are below the drivers, except for those that run a program with package drive, or combine drivers.
		if slices.Contains([]string{"ssh", "apparmor", "ovs", "segment"}, shared) {
			return []string{"core", "base", "drive", "internal/" + shared}, known
		}
		return []string{"core", "base", "internal/" + shared}, known
	}
	at := slices.Index(layers, folder)
	return slices.Clone(layers[:at+1]), at >= 0
}

func TestImportsPointDown(t *testing.T) {
	for _, p := range listWithCgo(t, "./pkg/...") {
		name := strings.TrimPrefix(p.ImportPath, module+"pkg/")
		may, known := allowed(name)
		if !known {
			t.Errorf("pkg/%s is in a new folder: add it to the features, the layers or the internal packages of this test", name)
			continue
		}
		for _, i := range p.Imports {
			if inside, ok := strings.CutPrefix(i, module); ok && !below(strings.TrimPrefix(inside, "pkg/"), may...) {
				t.Errorf("pkg/%s imports %s, and may import only %s", name, inside, strings.Join(may, ", "))
			}
		}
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
			name := strings.TrimPrefix(strings.Trim(i.Path.Value, `"`), module+"pkg/")
			if below(name, slices.Collect(maps.Keys(features))...) {
				t.Errorf("%s imports the feature %s: let it register what it needs, see pkg/operate/feature", path, name)
			}
		}
	}
}

// TestFoldersAreDescribed: each folder of pkg says what is decided there.
func TestFoldersAreDescribed(t *testing.T) {
	for _, folder := range slices.AppendSeq(slices.Clone(layers), maps.Keys(features)) {
		_, noDoc := os.Stat(filepath.Join("../../pkg", folder, "doc.go"))
		_, noReadme := os.Stat(filepath.Join("../../pkg", folder, "README.md"))
		if noDoc != nil && noReadme != nil {
			t.Errorf("pkg/%s has neither doc.go nor README.md", folder)
		}
	}
}

func TestDriversNeverImportEachOther(t *testing.T) {
	for _, p := range listWithCgo(t, "./pkg/drive/...") {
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

// TestDriversLinkNothingAboveThem also covers indirect imports, and the drivers that need cgo or the tag lab.
func TestDriversLinkNothingAboveThem(t *testing.T) {
	for _, p := range listWithCgo(t, "-tags=lab", "./pkg/drive/...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, dependency := range p.Deps {
			inside, ok := strings.CutPrefix(dependency, module)
			if ok && !below(inside, "pkg/core", "pkg/base", "pkg/internal", "pkg/drive") {
				t.Errorf("%s links %s", name, inside)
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
	may := []string{"pkg/core", "pkg/base", "pkg/node/release", "pkg/cluster/api", "pkg/cluster/wire/format1", "pkg/operate/op", "pkg/pacemaker/ocf"}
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
