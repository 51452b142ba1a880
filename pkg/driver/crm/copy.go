package crm

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// ErrNoSimulator means that crm_simulate is not installed.
var ErrNoSimulator = errors.New("crm_simulate is missing: install pacemaker-cli-utils")

// Copy is a CIB in a file. Pacemaker's tools change it as they would change the cluster, and need no daemon for that.
type Copy struct{ dir string }

// NewCopy writes a CIB to a new folder below dir that only this user can read, because a CIB may contain passwords. The
// caller must call Remove.
func NewCopy(dir string, cib []byte) (Copy, error) {
	own, err := os.MkdirTemp(dir, "cib-")
	if err != nil {
		return Copy{}, fmt.Errorf("copy the CIB: %w", err)
	}
	c := Copy{own}
	if err := os.WriteFile(c.file(), cib, 0o600); err != nil {
		c.Remove()
		return Copy{}, fmt.Errorf("copy the CIB: %w", err)
	}
	return c, nil
}

func (c Copy) file() string { return filepath.Join(c.dir, "cib.xml") }

// Remove deletes the copy.
func (c Copy) Remove() { _ = os.RemoveAll(c.dir) }

// Read returns the copy with its changes.
func (c Copy) Read() ([]byte, error) { return os.ReadFile(c.file()) }

// Move does to the copy what the function Move does to the cluster. host is Pacemaker's name of a node.
func (c Copy) Move(ctx context.Context, r Role, host string) error {
	return c.run(ctx, moveCommand(r, host))
}

// Standby puts a node on standby. host is Pacemaker's name of the node.
func (c Copy) Standby(ctx context.Context, host string) error {
	return c.run(ctx, standbyCommand(host, "on"))
}

// Stop does to the copy what the function Stop does to the cluster.
func (c Copy) Stop(ctx context.Context, resource string) error {
	return c.run(ctx, stopCommand(resource))
}

// Start does to the copy what the function Start does to the cluster. It accepts a resource that does not exist.
func (c Copy) Start(ctx context.Context, resource string) error {
	if err := c.run(ctx, startCommand(resource)); !errors.Is(err, ErrUnknown) { // see Start
		return err
	}
	return nil
}

func (c Copy) run(ctx context.Context, argv []string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := program.StreamWith(ctx, []string{"CIB_file=" + c.file()}, nil, io.Discard, argv...); err != nil {
		return fmt.Errorf("change a copy of the CIB: %w", explain(err))
	}
	return nil
}

// Events are what happens to a cluster before its scheduler runs. Nodes have Pacemaker's names.
type Events struct {
	Fails    string   // a node that is lost
	Leave    []string // nodes that have left in good order
	NoQuorum bool
	Result   string // of an operation, as RESOURCE_TASK_INTERVAL@NODE=CODE
}

func (e Events) args() []string {
	var args []string
	if e.Fails != "" {
		args = append(args, "--node-fail="+e.Fails)
	}
	for _, host := range e.Leave {
		args = append(args, "--node-down="+host)
	}
	if e.NoQuorum {
		args = append(args, "--quorum=false")
	}
	if e.Result != "" {
		args = append(args, "--op-inject="+e.Result)
	}
	return args
}

// Transition is one decision of Pacemaker's scheduler, in which every action and every fence succeeds.
type Transition struct {
	Before, After Status // only their nodes and resources are set
	Actions       []Action
}

// Action is a call of a resource agent.
type Action struct {
	Resource string `xml:"resource,attr"` // without the number of a clone's instance
	Task     string `xml:"op,attr"`
	Host     string `xml:"node,attr"`
	Interval int    `xml:"interval,attr"` // in milliseconds; 0 unless it is repeated
}

// Simulate runs Pacemaker's scheduler once, and applies its decision to the copy.
func (c Copy) Simulate(ctx context.Context, e Events) (Transition, error) {
	if _, err := exec.LookPath("crm_simulate"); err != nil {
		return Transition{}, ErrNoSimulator
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	changed, next := filepath.Join(c.dir, "changed.xml"), filepath.Join(c.dir, "next.xml")
	t, err := simulate(ctx, c.file(), next, append(e.args(), "--save-input", changed)...)
	if errors.Is(err, errEndsAtEvents) {
		before := t.Before
		t, err = simulate(ctx, changed, next)
		t.Before = before
	}
	if err != nil {
		return Transition{}, fmt.Errorf("run Pacemaker's scheduler: %w", err)
	}
	return t, os.Rename(next, c.file())
}

// simulate runs crm_simulate on the CIB in one file, and writes the result to another.
func simulate(ctx context.Context, from, to string, args ...string) (Transition, error) {
	argv := []string{"crm_simulate", "--simulate", "--output-as=xml", "--xml-file", from, "--save-output", to}
	out, failure := program.Output(ctx, slices.Concat(argv, args)...)
	t, err := ParseTransition(out)
	if failure != nil && errors.Is(err, errEndsAtEvents) {
		return Transition{}, failure
	}
	return t, errors.Join(failure, err)
}

// errEndsAtEvents means that only Transition.Before is known. Pacemaker 3.0 drops all XML output after the list of events.
var errEndsAtEvents = errors.New("the output of crm_simulate ends after the events")

type xmlCluster struct {
	Nodes     []Node  `xml:"nodes>node"`
	Resources xmlList `xml:"resources"`
}

func (x *xmlCluster) status() Status {
	s := Status{Nodes: x.Nodes, Resources: x.Resources.flat(nil, nil)}
	for i, n := range s.Nodes {
		s.Nodes[i].Name = n.Host
	}
	for i, r := range s.Resources {
		s.Resources[i].ID = instance(r.ID)
	}
	s.rename()
	return s
}

// ParseTransition reads the output of `crm_simulate --simulate --output-as=xml`.
func ParseTransition(text []byte) (Transition, error) {
	var x struct {
		XMLName xml.Name    `xml:"pacemaker-result"`
		Before  *xmlCluster `xml:"cluster_status"`
		Events  *struct{}   `xml:"modifications"`
		Actions []Action    `xml:"transition>rsc_action"`
		After   *xmlCluster `xml:"revised_cluster_status"`
		Errors  []string    `xml:"status>errors>error"`
	}
	if err := xml.Unmarshal(text, &x); err != nil {
		return Transition{}, fmt.Errorf("read the output of crm_simulate: %w", err)
	}
	if x.Before != nil && x.Events != nil && x.After == nil {
		return Transition{Before: x.Before.status()}, errEndsAtEvents
	}
	if x.Before == nil || x.After == nil {
		return Transition{}, fmt.Errorf("the output of crm_simulate is incomplete: %q", x.Errors)
	}
	for i, a := range x.Actions {
		x.Actions[i].Resource = instance(a.Resource)
	}
	return Transition{Before: x.Before.status(), After: x.After.status(), Actions: x.Actions}, nil
}
