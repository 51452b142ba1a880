// Package node gives the resource agents access to their node: the kernel and the records in the run directory,
// the socket of keeponed, and Pacemaker's node attributes. A stop uses only the kernel and the records (I7).
package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

// Node is one node.
type Node struct {
	RunDir     string
	Kernel     Kernel
	Daemon     Daemon
	Attributes Attributes
	Memory     Memory
	Links      Links
}

// Kernel is pkg/node/release, or a fake in tests.
type Kernel interface {
	// Record returns the newest run of this boot. It returns fs.ErrNotExist if there was none.
	Record(runDir string, service core.ServiceName) (release.Record, error)
	// Device returns the block device that the mapper saved. It is empty if there is none.
	Device(runDir string, service core.ServiceName) string
	Running(runDir string, r release.Record) (release.Facts, error)
	Stop(ctx context.Context, runDir string, r release.Record, o release.Options) release.Result
	StopContainer(ctx context.Context, runDir string, r release.Record, o release.Options) release.Result
}

// Daemon calls keeponed over its socket, as rpc.CallLocal does.
type Daemon interface {
	Call(ctx context.Context, method string, req any, onLine func(json.RawMessage), resp any) error
}

// Open returns the real node. If daemonSocket is empty, the socket is in the run directory.
func Open(runDir, daemonSocket string) Node {
	if daemonSocket == "" {
		daemonSocket = rpc.Socket(runDir)
	}
	return Node{RunDir: runDir, Kernel: kernel{}, Daemon: Socket(daemonSocket), Attributes: updater{}, Memory: files(runDir), Links: symlinks{}}
}

// Socket implements Daemon. It is the path of a socket.
type Socket string

// Call implements Daemon.
func (s Socket) Call(ctx context.Context, method string, req any, onLine func(json.RawMessage), resp any) error {
	return rpc.CallLocal(ctx, string(s), method, req, onLine, resp)
}

type kernel struct{}

func (kernel) Record(runDir string, service core.ServiceName) (release.Record, error) {
	return release.Load(runDir, service)
}

func (kernel) Device(runDir string, service core.ServiceName) string {
	m, err := release.LoadMapper(runDir, service)
	if err != nil {
		return ""
	}
	return m.Device
}

func (kernel) Running(runDir string, r release.Record) (release.Facts, error) {
	return release.ReadFactsAfterReboot(runDir, r) // waits while the container reboots: that is no failure
}

func (kernel) Stop(ctx context.Context, runDir string, r release.Record, o release.Options) release.Result {
	return release.Stop(ctx, runDir, r, o)
}

func (kernel) StopContainer(ctx context.Context, runDir string, r release.Record, o release.Options) release.Result {
	return release.StopContainer(ctx, runDir, r, o)
}

// Seen is the state of a service on this node.
type Seen struct {
	Record release.Record // zero: the service did not run since the node booted
	Facts  release.Facts
	Device string // block device; empty: not known yet
}

// Look reads the records and asks the kernel. After an error the service may still run here.
func (n Node) Look(service core.ServiceName) (Seen, error) {
	r, known, err := n.record(service)
	if err != nil || !known {
		return Seen{}, err
	}
	facts, err := n.Kernel.Running(n.RunDir, r)
	if err != nil {
		return Seen{}, unsure(service, err)
	}
	facts.OrphanedMount = false // keeponed removes it: Pacemaker would take it for a running resource
	s := Seen{Record: r, Facts: facts, Device: r.Storage.Device}
	if s.Device == "" {
		s.Device = n.Kernel.Device(n.RunDir, service)
	}
	return s, nil
}

// record returns the newest run of this boot. known is false if there was none.
func (n Node) record(service core.ServiceName) (r release.Record, known bool, err error) {
	r, err = n.Kernel.Record(n.RunDir, service)
	if errors.Is(err, fs.ErrNotExist) {
		return r, false, nil
	}
	if err != nil {
		return r, false, unsure(service, err)
	}
	return r, true, nil
}

func unsure(service core.ServiceName, err error) error {
	return ocf.Fail(ocf.ErrGeneric, "%s may still run on this node: its state can't be read: %v", service, err)
}

// Mapped reports whether the volume is mapped to a block device of this node.
func (s Seen) Mapped() bool { return s.Facts.MapperAlive && s.Device != "" }

// Words describes the state for an exit reason.
func (s Seen) Words() string {
	return fmt.Sprintf("container %s, processes %s, mount %s, mapping %s",
		there(s.Facts.InitAlive), there(s.Facts.HasProcesses), there(s.Facts.Mounted), there(s.Facts.MapperAlive || s.Facts.MapperHasProcesses))
}

func there(yes bool) string {
	if yes {
		return "there"
	}
	return "gone"
}

// RunDirParam returns the parameter of every agent for the run directory.
func RunDirParam(v *ocf.Path) ocf.Param {
	return ocf.Param{
		Name: "run_dir", Default: release.DefaultRunDir, Value: v,
		Short: "keepone's run directory", Long: "Directory of keepone's records since the node booted: run_dir of the node file.",
	}
}

// SocketParam returns the parameter of every agent for the daemon's socket.
func SocketParam(v *ocf.Path) ocf.Param {
	return ocf.Param{
		Name: "socket", Value: v,
		Short: "keeponed's socket", Long: "The socket that keeponed listens on. Empty: keeponed.sock in the run directory.",
	}
}
