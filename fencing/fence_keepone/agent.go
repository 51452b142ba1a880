package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/pacemaker/relay"
)

// Exit codes of the FenceAgentAPI.
const (
	exitOK    = 0 // of status: the node is on
	exitError = 1
	exitOff   = 2 // only for status: the node is off
)

var (
	errOff    = errors.New("the node is off") // only for status
	errNoNode = errors.New("the cluster document has no node of this name with a BMC; see keepone node list")
)

// agent carries out one call.
type agent struct {
	options
	file     config.NodeFile
	out, err io.Writer

	// Functions that tests replace.
	dial       func(ctx context.Context, addr netip.AddrPort) (net.Conn, error) // to peers; nil: TCP
	openBMC    func(core.BMCSpec) (bmc, error)
	quorate    func(context.Context) error
	hosts      func(context.Context) []string
	readStatus func(context.Context) (crm.Status, error)
}

// bmc contains the BMC functions that the agent calls directly. *ipmi.BMC implements it.
type bmc interface {
	fence.BMC
	fence.Starter
	Close() error
}

// run parses the options, acts, and returns the exit code.
func run(ctx context.Context, args []string, in io.Reader, out, stderr io.Writer) int {
	a := &agent{out: terminal.Writer(out), err: terminal.Writer(stderr), quorate: corosyncQuorate, hosts: corosyncHosts, readStatus: crm.ReadStatus}
	a.openBMC = a.openSealed
	var ignored []string
	var err error
	if len(args) > 0 {
		a.options, err = parseArgs(args)
	} else {
		a.options, ignored, err = parseStdin(in)
	}
	for _, line := range ignored {
		a.say("ignored: %s", line)
	}
	if err == nil {
		err = a.act(ctx)
	}
	return a.exit(err)
}

func (a *agent) exit(err error) int {
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, errOff):
		return exitOff
	case !a.Quiet:
		fmt.Fprintf(a.err, "fence_keepone: %v\n", err)
	}
	return exitError
}

// say prints a step with --verbose.
func (a *agent) say(format string, args ...any) {
	if a.Verbose && !a.Quiet {
		fmt.Fprintf(a.err, "fence_keepone: "+format+"\n", args...)
	}
}

func (a *agent) act(ctx context.Context) error {
	switch {
	case a.Help:
		printHelp(a.out)
		return nil
	case a.Version:
		fmt.Fprintln(a.out, "fence_keepone", version.Version)
		return nil
	case a.Action == ActionMetadata:
		printMetadata(a.out)
		return nil
	case a.Action == ActionStart, a.Action == ActionStop:
		return nil
	}
	if a.file.Name == "" {
		file, err := config.LoadNode(a.NodeFile)
		if err != nil {
			return err
		}
		a.file = file
	}
	switch a.Action {
	case ActionOff, ActionReboot:
		return a.fence(ctx)
	case ActionOn:
		return a.switchOn(ctx)
	case ActionStatus:
		return a.status(ctx)
	case ActionList, ActionListStatus:
		return a.list(ctx)
	case ActionMonitor:
		_, err := a.nodes(ctx)
		return err
	case ActionValidateAll:
		return a.validate()
	case ActionMetadata, ActionStart, ActionStop:
	}
	return nil
}

// validate checks the options without a connection.
func (a *agent) validate() error {
	_, err := pki.Load(a.file.DataDir)
	return err
}

// fence performs the actions off and reboot. The FenceAgentAPI counts a reboot as successful once the node was
// off. A failure to power it on is reported and does not change the result.
func (a *agent) fence(ctx context.Context) error {
	if clock.Pause(ctx, a.Delay) != nil {
		return context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, a.PowerTimeout)
	defer cancel()
	fenced, err := a.off(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.out, "%s is fenced, proof %s of %s scope: %s\n", a.Plug, fenced.Proof, fenced.Scope, fenced.Text)
	if a.Action != ActionReboot || fenced.Proof != core.ProofBMCOff {
		return nil // a node that came back is on; one that an operator powered off stays off
	}
	if err := a.powerOn(ctx, true); err != nil && !a.Quiet {
		fmt.Fprintf(a.err, "fence_keepone: %s is off, and was not powered on: %v\n", a.Plug, err)
	}
	return nil
}

func (a *agent) switchOn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, a.PowerTimeout)
	defer cancel()
	return a.powerOn(ctx, false)
}

// powerOn sends the request to the daemon, or directly to the BMC if there is no daemon, because powering a node
// on is always safe. With Later the daemon responds before the node is on, so a daemon that stays silent is
// hanging.
func (a *agent) powerOn(ctx context.Context, later bool) error {
	daemon, stop := ctx, context.CancelFunc(func() {})
	if later {
		daemon, stop = context.WithTimeout(ctx, a.ShellTimeout)
	}
	defer stop()
	err := a.callDaemon(daemon, api.MethodPower, api.Power{Node: a.Plug, On: true, Later: later}, nil)
	if !relay.NoAnswer(err) {
		return err
	}
	a.say("%v; querying the BMC", err)
	return a.withBMC(a.Plug, func(b bmc, guid string) error { return fence.PowerOn(ctx, b, guid) })
}

func (a *agent) status(ctx context.Context) error {
	on, err := a.power(ctx, a.Plug)
	switch {
	case err != nil:
		return err
	case !on:
		fmt.Fprintln(a.out, "Status: OFF")
		return errOff
	}
	fmt.Fprintln(a.out, "Status: ON")
	return nil
}

// power reads a node's power through the daemon, or from the BMC itself.
func (a *agent) power(ctx context.Context, name core.NodeName) (on bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*a.ShellTimeout) // the daemon and the BMC get half each
	defer cancel()
	daemon, stop := context.WithTimeout(ctx, a.ShellTimeout)
	defer stop()
	var powered api.Powered
	err = a.callDaemon(daemon, api.MethodPower, api.Power{Node: name}, &powered)
	if !relay.NoAnswer(err) {
		return powered.On, err
	}
	a.say("%v; querying the BMC", err)
	err = a.withBMC(name, func(b bmc, guid string) error {
		state, err := fence.ReadPower(ctx, b, guid)
		on = state == ipmi.On
		return err
	})
	return on, err
}

// list prints the name and the alias of each node that can be fenced, and for list-status its power state. The
// alias is Pacemaker's name for the node, if that differs.
func (a *agent) list(ctx context.Context) error {
	names, err := a.nodes(ctx)
	if err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, a.ShellTimeout)
	defer cancel()
	alias := map[core.NodeName]string{}
	for _, host := range a.hosts(short) {
		if name := core.NodeFromHostName(host); string(name) != host {
			alias[name] = host
		}
	}
	for _, name := range names {
		line := string(name) + "," + alias[name]
		if a.Action == ActionListStatus {
			line += "," + a.powerWord(ctx, name)
		}
		fmt.Fprintln(a.out, line)
	}
	return nil
}

func (a *agent) powerWord(ctx context.Context, name core.NodeName) string {
	on, err := a.power(ctx, name)
	switch {
	case err != nil:
		return "UNKNOWN"
	case on:
		return "ON"
	}
	return "OFF"
}

// nodes returns all nodes of the cluster document, from the daemon or from the settings that it saved. That
// includes nodes without a BMC, because keepone can fence those too.
func (a *agent) nodes(ctx context.Context) ([]core.NodeName, error) {
	ctx, cancel := context.WithTimeout(ctx, a.ShellTimeout)
	defer cancel()
	var look struct {
		State struct {
			Spec struct{ Nodes []core.NodeSpec }
		}
	} // the part of op.Look that the agent needs
	err := a.callDaemon(ctx, api.MethodSnapshot, nil, &look)
	specs := look.State.Spec.Nodes
	if relay.NoAnswer(err) {
		settings, cached := fence.LoadSettings(a.file.DataDir)
		if cached != nil {
			return nil, fmt.Errorf("%w; and %w", err, cached)
		}
		a.say("%v; using its cached settings", err)
		specs, err = settings.Nodes, nil
	}
	var names []core.NodeName
	for _, n := range specs {
		names = append(names, n.Name)
	}
	if err == nil && len(names) == 0 { // Pacemaker would cache an empty list
		err = errors.New("keeponed does not know the cluster document yet")
	}
	return names, err
}

func (a *agent) socket() string { return rpc.Socket(a.file.RunDir) }

func (a *agent) callDaemon(ctx context.Context, method string, req, resp any) error {
	return rpc.CallLocal(ctx, a.socket(), method, req, func(line json.RawMessage) {
		var p api.Progress
		if json.Unmarshal(line, &p) == nil {
			a.say("%s", p.Text)
		}
	}, resp)
}

// withBMC connects to a node's BMC with the settings that the daemon saved.
func (a *agent) withBMC(name core.NodeName, do func(b bmc, guid string) error) error {
	settings, err := fence.LoadSettings(a.file.DataDir)
	if err != nil {
		return err
	}
	spec := settings.Node(name)
	if spec == nil || spec.BMC == nil {
		return fmt.Errorf("find %s: %w", name, errNoNode)
	}
	b, err := a.openBMC(*spec.BMC)
	if err != nil {
		return err
	}
	defer b.Close() // the BMC's session expires even if this fails
	return do(b, spec.BMC.GUID)
}

// openSealed connects to a BMC whose password is sealed with this node's key.
func (a *agent) openSealed(spec core.BMCSpec) (bmc, error) {
	id, err := pki.Load(a.file.DataDir)
	if err != nil {
		return nil, err
	}
	pins := &fenceagent.Pins{}
	if err := pins.Load(a.file.DataDir); err != nil && len(spec.Devices) > 0 {
		return nil, err
	}
	return fence.OpenPinned(spec, id.Unseal, pins)
}
