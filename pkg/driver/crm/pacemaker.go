// Package crm runs Pacemaker's command line tools. It reads the state of the cluster, sets node attributes, and
// moves, stops and starts resources. Each call has a timeout.
package crm

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// Errors of Pacemaker's tools.
var (
	ErrNotRunning = errors.New("no response from Pacemaker on this node: see `systemctl status pacemaker`, or start it with `systemctl start pacemaker`")
	ErrUnknown    = errors.New("no such node or resource in Pacemaker: `crm_mon -1` lists them, `keepone pacemaker setup --check` shows what is missing")
	ErrAlready    = errors.New("it already exists")
	ErrNoQuorum   = errors.New("no quorum in Pacemaker, so it changes nothing: `corosync-quorumtool -s` shows the votes")
)

const (
	// attributeTimeout is the timeout for a call of this node's pacemaker-attrd. It takes 30 ms and waits for no
	// other node.
	attributeTimeout = 3 * time.Second
	// queryTimeout is the timeout for crm_mon or a change of the CIB. They take 50 ms, or seconds during an
	// election of the DC.
	queryTimeout = 20 * time.Second
)

// ReadStatus reads the state of the cluster, with the history of fences.
func ReadStatus(ctx context.Context) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	out, err := program.Output(ctx, "crm_mon", "-1", "--output-as=xml", "--fence-history=2")
	if err == nil {
		return Parse(out)
	}
	if _, said := Parse(out); said != nil && errors.Is(said, ErrNotRunning) {
		return Status{}, said
	}
	return Status{}, fmt.Errorf("read Pacemaker's status: %w", explain(err))
}

// ReadCIB reads the present CIB, in XML.
func ReadCIB(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	out, err := program.Output(ctx, "cibadmin", "--query")
	if err != nil {
		return nil, fmt.Errorf("read the CIB: %w", explain(err))
	}
	return out, nil
}

// SetAttribute sets a transient attribute of this node. Pacemaker removes it when the node leaves the cluster.
func SetAttribute(ctx context.Context, name, value string) error {
	return run(ctx, attributeTimeout, "set node attribute "+name, "attrd_updater", "--name", name, "--update", value)
}

// DeleteAttribute deletes a transient attribute of this node, if it exists.
func DeleteAttribute(ctx context.Context, name string) error {
	return run(ctx, attributeTimeout, "delete node attribute "+name, "attrd_updater", "--name", name, "--delete")
}

// Role is a resource, or only the promoted role of a promotable one.
type Role struct {
	Resource string
	Promoted bool
}

func (r Role) args() []string {
	args := []string{"--resource", r.Resource}
	if r.Promoted {
		args = append(args, "--promoted")
	}
	return args
}

// Move adds a constraint that puts the resource on a node. The constraint expires after the given time. If that is
// 0, it stays until Clear.
func Move(ctx context.Context, r Role, node string, ends time.Duration) error {
	return forNode(ctx, node, func(host string) error {
		return run(ctx, queryTimeout, fmt.Sprintf("move %s to %s", r.Resource, host), append(moveCommand(r, host), lifetime(ends)...)...)
	})
}

func moveCommand(r Role, host string) []string {
	return append([]string{"crm_resource", "--move", "--node", host}, r.args()...)
}

// Clear removes the constraint of Move, if there is one. A ban of another node stays.
func Clear(ctx context.Context, r Role, node string) error {
	return forNode(ctx, node, func(host string) error {
		return run(ctx, queryTimeout, "clear constraints of "+r.Resource, append([]string{"crm_resource", "--clear", "--node", host}, r.args()...)...)
	})
}

// lifetime returns the option for a lifetime: ISO 8601, rounded up to seconds.
func lifetime(d time.Duration) []string {
	if d <= 0 {
		return nil
	}
	return []string{"--lifetime", "PT" + strconv.FormatInt(int64((d+time.Second-1)/time.Second), 10) + "S"}
}

// Standby enables or disables standby for a node. A node on standby runs no resources. The setting survives a reboot.
func Standby(ctx context.Context, node string, on bool) error {
	value := map[bool]string{true: "on", false: "off"}[on]
	return forNode(ctx, node, func(host string) error {
		return run(ctx, queryTimeout, fmt.Sprintf("set standby of %s %s", host, value), standbyCommand(host, value)...)
	})
}

func standbyCommand(host, value string) []string {
	return []string{"crm_attribute", "--node", host, "--name", "standby", "--update", value, "--lifetime", "forever"}
}

// settleTimeout is the timeout for Settle. Pacemaker probes every resource on every node, which takes a second on
// a quiet machine.
const settleTimeout = 20 * time.Second

// Settle waits until Pacemaker has nothing left to do. In maintenance-mode it has then probed every resource. When
// that mode is disabled, a resource that was not found counts as stopped, and Pacemaker stops what depends on it.
// An error means that Pacemaker is still busy, or may never finish.
func Settle(ctx context.Context) error {
	return run(ctx, settleTimeout, "wait for Pacemaker", "crm_resource", "--wait", "--timeout", strconv.Itoa(int(settleTimeout.Seconds())-1))
}

// MaintenanceMode enables or disables maintenance-mode, in which Pacemaker starts, stops and moves nothing. Call
// Settle before disabling it.
func MaintenanceMode(ctx context.Context, on bool) error {
	return run(ctx, queryTimeout, "set maintenance-mode", "crm_attribute", "--name", "maintenance-mode", "--update", strconv.FormatBool(on))
}

// Stop disables a resource until Start.
func Stop(ctx context.Context, resource string) error {
	return run(ctx, queryTimeout, "set target-role of "+resource, stopCommand(resource)...)
}

func stopCommand(resource string) []string { return targetRoleCommand(resource, "Stopped") }

func targetRoleCommand(resource, role string) []string {
	return []string{"crm_resource", "--resource", resource, "--meta", "--set-parameter", "target-role", "--parameter-value", role}
}

func startCommand(resource string) []string {
	return []string{"crm_resource", "--resource", resource, "--meta", "--delete-parameter", "target-role"}
}

// Start enables a resource again. Pacemaker decides where it runs.
func Start(ctx context.Context, resource string) error {
	err := run(ctx, queryTimeout, "delete target-role of "+resource, startCommand(resource)...)
	if errors.Is(err, ErrUnknown) && exists(ctx, resource) {
		return nil // Pacemaker 3.0 reports an error if there is nothing to delete
	}
	return err
}

// Cleanup makes Pacemaker forget the failures of a resource, so that it tries all nodes again.
func Cleanup(ctx context.Context, resource string) error {
	return run(ctx, queryTimeout, "clean up "+resource, "crm_resource", "--cleanup", "--resource", resource)
}

// exists reports whether Pacemaker has the resource. Its tools use the same exit code for a missing
// resource and a missing attribute.
func exists(ctx context.Context, resource string) bool {
	return run(ctx, queryTimeout, "find "+resource, "crm_resource", "--resource", resource, "--query-xml") == nil
}

// run runs a tool. After a timeout the change may have been made or not.
func run(ctx context.Context, bound time.Duration, what string, argv ...string) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	if _, err := program.Run(ctx, argv...); err != nil {
		return fmt.Errorf("%s: %w", what, explain(err))
	}
	return nil
}

// explain adds the meaning of the exit code to a tool's error (crm_error -X -l).
func explain(err error) error {
	var fail *program.Error
	if !errors.As(err, &fail) {
		return err
	}
	meaning := map[int]error{notConnected: ErrNotRunning, 105: ErrUnknown, 106: ErrNoQuorum, 108: ErrAlready}[fail.Code]
	if meaning == nil {
		return err
	}
	return fmt.Errorf("%w (%w)", meaning, err)
}
