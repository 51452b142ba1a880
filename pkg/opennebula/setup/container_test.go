package setup

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// memoryCloud is a front-end whose container keeps its files in memory. Unlike fake, it starts no processes and works
// in virtual time.
type memoryCloud struct {
	*Server
	cluster *accesstest.Cluster
	cloud   *accesstest.Oned
	files   map[string]oned.File
	results map[string]accesstest.CommandResult // by CommandName; they replace the command
}

func regularFile(mode, text string) oned.File {
	return oned.File{Kind: oned.KindFile, Mode: mode, Sum: oned.Sum([]byte(text))}
}

// newMemoryCloud returns a front-end with OpenNebula and systemd, before its setup.
func newMemoryCloud(t *testing.T) *memoryCloud {
	t.Helper()
	m := &memoryCloud{results: map[string]accesstest.CommandResult{}, files: map[string]oned.File{
		hooksDir:   {Kind: oned.KindDir, Mode: "755"},
		systemdDir: {Kind: oned.KindDir, Mode: "755"},
		socket:     {Kind: oned.KindSocket, Mode: "666"},
		hookScript: regularFile("755", "the hook"),
		script:     regularFile("750", "exit 1"),
	}}
	m.Server, m.cluster, m.cloud = newCloud(t, "")
	m.FrontEnds.Run = m.run
	m.FrontEnds.Program = func() ([]byte, error) { return []byte("program"), nil }
	m.Pools = checkedPools{}
	return m
}

// newInstalledCloud returns that front-end after its setup.
func newInstalledCloud(t *testing.T) *memoryCloud {
	t.Helper()
	m := newMemoryCloud(t)
	if _, err := m.setUp(t, opennebula.SetupRequest{}); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *memoryCloud) run(ctx context.Context, _ core.ServiceName, as oned.User, argv []string, in io.Reader) (int, string, error) {
	name, args := accesstest.CommandName(argv), argv[min(4, len(argv)):]
	if result, replaced := m.results[name]; replaced {
		if result.Hangs {
			<-ctx.Done()
			return -1, "", ctx.Err()
		}
		return result.Code, result.Output, result.Err
	}
	output := ""
	switch name {
	case "stat":
		for _, path := range args {
			file, exists := m.files[path]
			if !exists {
				file = oned.File{Kind: oned.KindNone, Mode: "0"}
			}
			output += fmt.Sprintln(file.Kind, file.Mode, file.User.UID, file.User.GID, file.Sum)
		}
	case "put":
		path, mode, keepAs := args[0], args[1], args[3]
		if keepAs != "" {
			m.files[keepAs] = m.files[path]
		}
		file := regularFile(mode, string(accesstest.Must(io.ReadAll(in))))
		file.User = as
		m.files[path] = file
	case "mv":
		m.files[args[1]] = m.files[args[0]]
		delete(m.files, args[0])
	case "rm":
		delete(m.files, args[0])
	case "ssh":
		_, output, _ = strings.Cut(argv[len(argv)-1], "echo ")
	}
	return 0, output, nil
}

func (m *memoryCloud) setUp(t *testing.T, ask opennebula.SetupRequest) (opennebula.SetupDone, error) {
	ask.Service = "one"
	return m.setUpFrontEndHere(t.Context(), "root", ask, nil)
}

func (m *memoryCloud) check(t *testing.T) opennebula.SetupDone {
	t.Helper()
	done, err := m.checkFrontEndHere(t.Context(), "root", opennebula.CheckRequest{Service: "one"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return done
}

func (m *memoryCloud) setFile(path string, change func(*oned.File)) {
	file := m.files[path]
	change(&file)
	m.files[path] = file
}

// addHook adds a hook of the operator that runs a command for a host in state ERROR.
func (m *memoryCloud) addHook(name, command string) {
	m.cloud.Hooks = append(m.cloud.Hooks, onedtest.HookDefinition(name)+strings.Replace(hookTemplate(1), "ft/host_error.rb", command, 1))
}

// checkOf returns the check with a name, or the zero value.
func checkOf(checks []api.Check, what string) api.Check {
	for _, check := range checks {
		if check.What == what {
			return check
		}
	}
	return api.Check{}
}

// checkedPools is a Ceph whose check of pools has a fixed result.
type checkedPools struct {
	err error
}

func (p checkedPools) Check(context.Context, []string) error { return p.err }
