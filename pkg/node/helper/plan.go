// Package helper runs the daemon's helper processes, and defines the messages of those that start a service or cut
// off its storage. The daemon makes no call that can hang in Ceph or LXC. Helpers do, and one that hangs is killed
// with the outcome Unknown.
package helper

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Takeover lists what the new holder cuts off before it takes the lock. A grant is committed only
// after an accepted proof, or after the last holder has vacated (I3).
type Takeover struct {
	Epoch     core.Epoch
	Addresses []string     // committed client addresses (IP:0/NONCE) of holders that did not vacate
	From      []netip.Addr // all link addresses of those holders: owners from there belong to them
}

// Plan is the request for one activation: JSON on the helper's standard input. The helper responds with one
// Progress per line, and after Mapped it waits for one Go line.
type Plan struct {
	Run       string // /run/keepone
	Service   core.ServiceName
	Epoch     core.Epoch
	BootID    core.BootID
	Attempt   int // run number within the grant; rises with each restart in place
	Volume    storage.Volume
	Takeover  Takeover
	Container Container
	Cgroup    string        // absolute path of the cgroup for the container and this helper
	MapCgroup string        // of the mapper, which survives a containment
	Limit     time.Duration // timeout of the activation
	StopLimit time.Duration // for the record: time for a graceful shutdown
	Restart   bool          // the volume is mounted: only start the container
	Stage     core.Stage    // promoted ends with the mapped device, which then stays
	// CephPatience is how long the image is mapped again and again if Ceph gives no response. It may be recovering
	// from the loss of a node.
	CephPatience time.Duration `json:",omitempty"`
	// Rollback: an operator has requested a rollback. Otherwise an order in the image counts only if an earlier
	// holder has begun to execute it.
	Rollback bool `json:",omitempty"`
}

// Mapped is the mapper's only line of output: when its device is ready, or after a failure. It reads its Plan as
// one line from standard input. If that is closed before the response, the mapper exits.
type Mapped struct {
	PID        int            `json:",omitempty"` // 0 if no process stays (krbd)
	Address    string         `json:",omitempty"` // storage client address IP:0/NONCE
	File       string         `json:",omitempty"` // librbd: the image as a file, for a loop device
	Device     string         `json:",omitempty"` // krbd: the block device to use
	Image      string         `json:",omitempty"` // krbd: the image's own device, if a cache lies over it
	NoCache    string         `json:",omitempty"` // why the configured cache is not used
	Connection uint32         `json:",omitempty"` // librbd: FUSE connection number
	Failure    *fault.Failure `json:",omitempty"`
}

// Container describes how to start the container. Its files are on the volume: <mount>/config, <mount>/rootfs.
type Container struct {
	Name    string
	Network core.NetworkSpec
	Link    string           // name of the host's end of its veth pair; at most 15 bytes
	Shares  []core.ShareSpec `json:",omitempty"`
	// SSHGate is the mark with which the container's SSH gate is closed before it starts. Empty: the gate is left as it is.
	SSHGate string `json:",omitempty"`
}

// Step is a step of an activation.
type Step string

// The steps, in order.
const (
	StepLease    Step = "lease"    // lease and grant are live
	StepRollback Step = "rollback" // the image is locked and will be rolled back: Progress.Address
	StepMapped   Step = "mapped"   // image checked, lock taken, epoch written and read again, mapped: Progress.Address
	StepPromoted Step = "promoted" // end of a plan for the volume alone: the device stays until a stop
	StepMounted  Step = "mounted"  // file system checked and mounted
	StepStarted  Step = "started"  // the container's init runs: Progress.InitPID
	StepFailed   Step = "failed"   // Progress.Failure says why; the helper exits
)

// Progress is one line of the helper's standard output.
type Progress struct {
	Step       Step
	Took       time.Duration  // since the last step
	Address    string         `json:",omitempty"` // storage client address IP:0/NONCE, at StepMapped
	Device     string         `json:",omitempty"` // block device, at StepMapped
	InitPID    int            `json:",omitempty"` // in the node's PID namespace, at StepStarted
	HaltSignal int            `json:",omitempty"` // the signal that shuts down that init, at StepStarted
	Failure    *fault.Failure `json:",omitempty"`
}

// Go lets the helper continue after StepMapped: the client's address is committed with the grant
// (I6).
type Go struct {
	Go bool
}

// Activation is a running `helper activate`.
type Activation struct{ *Process[Progress] }

// Start starts the activation helper in the plan's cgroup, or in a scope of systemd. The helper
// gets its plan when it is there, so that a containment reaches it from its first step on (I5).
func (h Helpers) Start(ctx context.Context, plan Plan) (*Activation, error) {
	group, err := FreshCgroup(plan.Cgroup)
	if err != nil {
		return nil, err
	}
	cmd := Command(h.Binary, "activate")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd()), Setsid: true}
	return h.begin(ctx, cmd, plan, func() { _ = group.Close() })
}

// begin starts the helper and sends the plan when the helper is in the right cgroup.
func (h Helpers) begin(ctx context.Context, cmd *exec.Cmd, plan Plan, started func()) (*Activation, error) {
	p, err := spawn(ctx, h, cmd, func(err error) Progress {
		return Progress{Step: StepFailed, Failure: &fault.Failure{Code: fault.CodeUnknown, Message: "the activation process wrote an invalid progress report: " + err.Error()}}
	}, started)
	if err != nil {
		return nil, fmt.Errorf("start activation process: %w", err)
	}
	a := &Activation{p}
	if h.Scope != nil {
		path, err := h.Scope(ctx, plan.Service, cmd.Process.Pid)
		if err != nil {
			a.Kill() // I5: a containment must be able to find it
			return nil, fmt.Errorf("start activation process: %w", err)
		}
		if path != "" {
			plan.Cgroup = path
		}
	}
	if err := a.Send(plan); err != nil {
		a.Kill()
	}
	return a, nil
}

// Progress returns the reports. The channel is closed when the helper has exited. The caller must read it to the
// end, or kill the helper.
func (a *Activation) Progress() <-chan Progress { return a.News() }

// Go lets the helper pass StepMapped.
func (a *Activation) Go() error {
	if err := a.Send(Go{Go: true}); err != nil {
		return fmt.Errorf("continue the activation process: %w", err)
	}
	return nil
}

// StepRollingBack is repeated after StepRollback while the rollback makes progress.
const StepRollingBack Step = "rolling-back"

// RollbackStall is how long a rollback may make no progress. The start fails after that, and the next start
// resumes the rollback. It is longer than Ceph needs to recover from the loss of a node.
const RollbackStall = 2 * time.Minute

// RollbackReportEvery is the interval between reports of a rollback's progress.
const RollbackReportEvery = time.Second

// RollbackProgress is one line of `keeponed helper rollback`. The first line contains the address of the helper's
// storage client. The helper then waits for one Go line.
type RollbackProgress struct {
	Address string         `json:",omitempty"`
	Percent int            `json:",omitempty"`
	Note    string         `json:",omitempty"` // what was done instead of the rollback, and why
	Done    bool           `json:",omitempty"`
	Failure *fault.Failure `json:",omitempty"`
}
