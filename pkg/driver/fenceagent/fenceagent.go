// Package fenceagent runs one agent of the package fence-agents. Its options go through standard input, where no
// other user can see them. pkg/cluster/fence decides what a response proves.
package fenceagent

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
)

// ErrUnusable is returned for an agent that is missing, cuts no power, or does not know an option.
var ErrUnusable = errors.New("the fence agent can't be used")

// Agent is one device. Its methods may be called at the same time.
type Agent struct {
	spec   core.FenceDevice
	unseal func(string) (string, error) // returns a value that is not sealed as it is
	pins   *Pins

	mu         sync.Mutex
	program    string // empty if its metadata is not checked yet
	metadata   metadata
	system     string          // path of the Redfish system; empty if not known
	readings   []time.Duration // how long the newest ones took
	poweredOff time.Time       // when the agent last switched the machine from on to off; zero if it was on since
}

// New returns an Agent without running it.
func New(spec core.FenceDevice, unseal func(string) (string, error), pins *Pins) *Agent {
	return &Agent{spec: spec, unseal: unseal, pins: pins}
}

// String names the device by its agent, address and outlet.
func (a *Agent) String() string {
	o := a.spec.Options
	return strings.Join(strings.Fields(a.spec.Agent+" "+o["ip"]+o["ipaddr"]+" "+o["plug"]+o["port"]), " ")
}

// offCode is the exit code of the action status for a machine that is off.
const offCode = 2

var statusLine = regexp.MustCompile(`(?m)^Status: (ON|OFF)\s*$`)

// IsOn runs the action status. I3: the exit code 2 means off, and also wrong arguments. So off needs the
// agent's word for it too.
func (a *Agent) IsOn(ctx context.Context) (bool, error) {
	out, took, err := a.run(ctx, "status")
	var failed *program.Error
	said := ""
	if found := statusLine.FindSubmatch(out); found != nil {
		said = string(found[1])
	}
	switch {
	case err == nil && said == "ON":
		a.noteReading(took)
		a.setPoweredOff(time.Time{})
		return true, nil
	case errors.As(err, &failed) && failed.Code == offCode && said == "OFF":
		a.noteReading(took)
		return false, nil
	case err == nil:
		err = errors.New("it reports neither on nor off")
	}
	if failed != nil {
		a.setSystem("") // the path may be the reason
	}
	return false, fmt.Errorf("read power from %s: %w", a, err)
}

// Switch orders power on or off. Only a later IsOn shows the result.
func (a *Agent) Switch(ctx context.Context, on bool) error {
	action := map[bool]string{true: "on", false: "off"}[on]
	if on {
		a.setPoweredOff(time.Time{})
	}
	out, _, err := a.run(ctx, action)
	if err != nil {
		return fmt.Errorf("request power %s from %s: %w", action, a, err)
	}
	if !on && poweredOffLine.Match(out) {
		a.setPoweredOff(time.Now())
	}
	return nil
}

// poweredOffLine is printed only for a machine that was on. For a suspended one the agent sends no command.
var poweredOffLine = regexp.MustCompile(`(?m)^Success: Powered OFF\s*$`)

// ownOffLasts is how long a power-off explains a reading of off. It covers the readings of an attempt, and is too short
// for a machine to boot and be suspended.
const ownOffLasts = time.Minute

// MayBeSuspended reports whether a reading of off can mean that the machine is suspended. Such a reading is not a
// proof (I3).
func (a *Agent) MayBeSuspended() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.spec.OffMayBeSuspended() && time.Since(a.poweredOff) > ownOffLasts
}

func (a *Agent) setPoweredOff(at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.poweredOff = at
}

// options returns the options for the agent with their secrets opened, and those secrets.
func (a *Agent) options() (options core.AgentOptions, secrets []string, err error) {
	options = core.AgentOptions{}
	for name, stored := range a.spec.Options {
		if options[name], err = a.unseal(stored); err != nil {
			return nil, nil, fmt.Errorf("%w: open option %s: %w", ErrUnusable, name, err)
		}
		if strings.ContainsAny(options[name], "\r\n") { // it would begin another option
			return nil, nil, fmt.Errorf("%w: option %s contains a line break", ErrUnusable, name)
		}
		if options[name] != stored {
			secrets = append(secrets, options[name])
		}
	}
	for _, harmful := range a.spec.HarmfulOptions() {
		if harmful.Ignored { // I3: some of them make the agent report off for a machine that runs
			delete(options, harmful.Name)
		}
	}
	return options, secrets, nil
}

// run returns the output of an action, and how long the agent has taken.
func (a *Agent) run(ctx context.Context, action string) ([]byte, time.Duration, error) {
	limited, cancel := context.WithTimeout(ctx, a.spec.Limit)
	defer cancel()
	binary, err := a.checked(limited)
	if err != nil {
		return nil, 0, err
	}
	options, secrets, err := a.options()
	if err != nil {
		return nil, 0, err
	}
	const most = 16 << 10
	out := &firstBytes{most: most}
	took, err := a.execute(limited, binary, a.input(options, action), out)
	var failed *program.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, 0, a.timeoutError(action, ctx.Err() != nil)
	case errors.As(err, &failed):
		failed.Program, failed.Output = a.spec.Agent, reason(failed.Output, secrets)
	}
	return out.bytes(), took, err
}

// execute runs the agent's program, with the device's pin if it needs one. It returns how long the program has taken.
func (a *Agent) execute(ctx context.Context, binary, input string, out io.Writer) (took time.Duration, err error) {
	argv := []string{binary}
	pinned, isPinned := a.pin(ctx)
	if isPinned {
		if argv, err = a.pinnedCommand(ctx, binary, pinned); err != nil {
			return 0, err
		}
	}
	began := time.Now()
	err = program.Stream(ctx, strings.NewReader(input), out, argv...)
	took = time.Since(began)
	if isPinned {
		err = a.afterPinnedRun(ctx, pinned, err)
	}
	return took, err
}

// input returns the standard input of the agent.
func (a *Agent) input(options core.AgentOptions, action string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	var in strings.Builder
	for _, name := range slices.Sorted(maps.Keys(options)) {
		spelling, _ := a.metadata.optionName(name)
		fmt.Fprintf(&in, "%s=%s\n", spelling, options[name])
	}
	if a.system != "" {
		fmt.Fprintf(&in, "systems_uri=%s\n", a.system)
	}
	fmt.Fprintf(&in, "action=%s\n", action)
	return in.String()
}

// timeoutError describes an action that did not finish. callerExpired is true if the device's timeout was not reached.
func (a *Agent) timeoutError(action string, callerExpired bool) error {
	limit := a.spec.Limit.Round(time.Millisecond)
	switch {
	case callerExpired:
		return errors.New("no response in the remaining time: the device is slow or unreachable")
	case action == "status":
		return fmt.Errorf("no response within %s: check the device's address, its power and the network to it", limit)
	}
	return fmt.Errorf("no response within %s: the device is unreachable, or too slow for its limit. `keepone fence check` tells which", limit)
}

// logged is how an agent begins a line of its log.
var logged = regexp.MustCompile(`^[-0-9 :,]*(ERROR|WARNING): `)

// reason returns the last error that an agent has printed, without times and secrets. It is replicated, and
// must be equal for equal failures.
func reason(output string, secrets []string) string {
	last := ""
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(logged.ReplaceAllString(line, ""))
		if line != "" && !strings.HasPrefix(line, "Please use '-h'") {
			last = line
		}
	}
	for _, secret := range secrets {
		if secret != "" {
			last = strings.ReplaceAll(last, secret, core.HiddenPassword)
		}
	}
	const most = 200
	return core.Truncate(objectAddress.ReplaceAllString(last, ""), most)
}

// objectAddress is in the errors of Python's libraries, and differs in each run.
var objectAddress = regexp.MustCompile(` at 0x[0-9a-f]+`)

// metadata is an agent's description of itself.
type metadata struct {
	Parameters []parameter `xml:"parameters>parameter"`
	Actions    []named     `xml:"actions>action"`
}

type named struct {
	Name string `xml:"name,attr"`
}

type parameter struct {
	Name    string `xml:"name,attr"`
	Content struct {
		Default string `xml:"default,attr"`
	} `xml:"content"`
}

// optionName returns the name under which the agent lists an option, or false if it has no such option.
func (m metadata) optionName(name string) (string, bool) {
	for _, candidate := range []string{name, core.OptionName(name)} {
		if slices.ContainsFunc(m.Parameters, func(p parameter) bool { return p.Name == candidate }) {
			return candidate, true
		}
	}
	return name, false
}

// defaults returns the values that the agent uses for missing options.
func (m metadata) defaults() core.AgentOptions {
	defaults := core.AgentOptions{}
	for _, p := range m.Parameters {
		defaults[p.Name] = p.Content.Default
	}
	return defaults
}

// find returns the path of the agent's program.
func (a *Agent) find() (string, error) {
	for _, name := range []string{a.spec.Agent, "/usr/sbin/" + a.spec.Agent} {
		if program, err := exec.LookPath(name); err == nil {
			return program, nil
		}
	}
	return "", fmt.Errorf("%w: it is not installed on this node: `apt-get install fence-agents`", ErrUnusable)
}

// checked returns the agent's program. I3: an agent without the action reboot blocks a path to storage, and its
// "off" proves nothing about the machine. An unknown option would be ignored, and may be the outlet.
func (a *Agent) checked(ctx context.Context) (string, error) {
	a.mu.Lock()
	binary := a.program
	a.mu.Unlock()
	if binary != "" {
		return binary, nil
	}
	if !a.spec.SwitchesPower() {
		return "", fmt.Errorf("%w: it reports off for a machine that is only unreachable", ErrUnusable)
	}
	binary, err := a.find()
	if err != nil {
		return "", err
	}
	text, err := program.Output(ctx, binary, "-o", "metadata")
	var m metadata
	if err == nil {
		err = xml.Unmarshal(text, &m)
	}
	if err != nil {
		return "", fmt.Errorf("read the agent's metadata: %w", err)
	}
	for _, action := range []string{"status", "off", "on", "reboot"} {
		if !slices.Contains(m.Actions, named{action}) {
			return "", fmt.Errorf("%w: it has no action %s, so it does not switch power", ErrUnusable, action)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(a.spec.Options)) {
		if _, known := m.optionName(name); !known {
			return "", fmt.Errorf("%w: it has no option %s: `man %s` lists them under STDIN PARAMETERS", ErrUnusable, name, a.spec.Agent)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.program, a.metadata = binary, m
	return binary, nil
}

// firstBytes keeps the beginning of an output. A program that hangs may write to it later.
type firstBytes struct {
	most int
	mu   sync.Mutex
	kept []byte
}

func (f *firstBytes) Write(b []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kept = append(f.kept, b[:min(len(b), f.most-len(f.kept))]...)
	return len(b), nil
}

func (f *firstBytes) bytes() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return bytes.Clone(f.kept)
}
