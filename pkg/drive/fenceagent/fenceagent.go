// Package fenceagent runs one agent of the package fence-agents. Its options go through standard input,
// where no other user can see them. pkg/cluster/fence decides what an answer proves.
package fenceagent

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive"
)

// ErrUnusable is returned for an agent that is missing, cuts no power, or does not know an option.
var ErrUnusable = errors.New("the fence agent can't be used")

// Agent is one device. Its methods may be called at the same time.
type Agent struct {
	spec   core.FenceDevice
	unseal func(string) (string, error) // returns a value that is not sealed as it is

	mu      sync.Mutex
	program string // empty: its metadata is not checked yet
}

// New returns an Agent without running it.
func New(spec core.FenceDevice, unseal func(string) (string, error)) *Agent {
	return &Agent{spec: spec, unseal: unseal}
}

// String names the device by its agent, address and outlet.
func (a *Agent) String() string {
	o := a.spec.Options
	return strings.Join(strings.Fields(a.spec.Agent+" "+o["ip"]+o["ipaddr"]+" "+o["plug"]+o["port"]), " ")
}

var statusLine = regexp.MustCompile(`(?m)^Status: (ON|OFF)\s*$`)

// IsOn runs the action status. I3: the exit code 2 means off, and also wrong arguments. So off needs the
// agent's word for it too.
func (a *Agent) IsOn(ctx context.Context) (bool, error) {
	const offCode = 2
	out, err := a.run(ctx, "status")
	var failed *drive.Error
	said := ""
	if found := statusLine.FindSubmatch(out); found != nil {
		said = string(found[1])
	}
	switch {
	case err == nil && said == "ON":
		return true, nil
	case errors.As(err, &failed) && failed.Code == offCode && said == "OFF":
		return false, nil
	case err == nil:
		err = errors.New("it reports neither on nor off")
	}
	return false, fmt.Errorf("read power from %s: %w", a, err)
}

// Switch orders power on or off. Only a later IsOn shows the result.
func (a *Agent) Switch(ctx context.Context, on bool) error {
	action := map[bool]string{true: "on", false: "off"}[on]
	if _, err := a.run(ctx, action); err != nil {
		return fmt.Errorf("order power %s from %s: %w", action, a, err)
	}
	return nil
}

// options returns the options with their secrets opened, and those secrets.
func (a *Agent) options() (options map[string]string, secrets []string, err error) {
	options = map[string]string{}
	for name, stored := range a.spec.Options {
		if options[name], err = a.unseal(stored); err != nil {
			return nil, nil, fmt.Errorf("%w: open option %s: %w", ErrUnusable, name, err)
		}
		if strings.ContainsAny(options[name], "\r\n") { // it would begin another option
			return nil, nil, fmt.Errorf("%w: option %s has a line break", ErrUnusable, name)
		}
		if options[name] != stored {
			secrets = append(secrets, options[name])
		}
	}
	return options, secrets, nil
}

func (a *Agent) run(ctx context.Context, action string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, a.spec.Limit)
	defer cancel()
	program, err := a.checked(ctx)
	if err != nil {
		return nil, err
	}
	options, secrets, err := a.options()
	if err != nil {
		return nil, err
	}
	var in strings.Builder
	for _, name := range slices.Sorted(maps.Keys(options)) {
		fmt.Fprintf(&in, "%s=%s\n", name, options[name])
	}
	out := &firstBytes{}
	err = drive.Stream(ctx, strings.NewReader(in.String()+"action="+action+"\n"), out, program)
	var failed *drive.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, fmt.Errorf("no answer within %s: check the device's address, its power and the network to it", a.spec.Limit.Round(time.Millisecond))
	case errors.As(err, &failed):
		failed.Output = reason(failed.Output, secrets)
	}
	return out.bytes(), err
}

// logged is how an agent begins a line of its log.
var logged = regexp.MustCompile(`^[-0-9 :,]*(ERROR|WARNING): `)

// reason returns the last error that an agent has printed, without times and secrets. It is replicated, and
// must be equal for equal failures.
func reason(output string, secrets []string) string {
	last := ""
	for line := range strings.Lines(output) {
		if line = strings.TrimSpace(logged.ReplaceAllString(line, "")); line != "" && !strings.HasPrefix(line, "Please use '-h'") {
			last = line
		}
	}
	for _, secret := range secrets {
		last = strings.ReplaceAll(last, secret, core.HiddenPassword)
	}
	const most = 200
	return core.Truncate(objectAddress.ReplaceAllString(last, ""), most)
}

// objectAddress is in the errors of Python's libraries, and differs in each run.
var objectAddress = regexp.MustCompile(` at 0x[0-9a-f]+`)

// metadata is what an agent says about itself.
type metadata struct {
	Parameters []named `xml:"parameters>parameter"`
	Actions    []named `xml:"actions>action"`
}

type named struct {
	Name string `xml:"name,attr"`
}

// checked returns the agent's program. I3: an agent without the action reboot blocks a path to a storage,
// and its "off" says nothing about the machine. An unknown option would be ignored, and may be the outlet.
func (a *Agent) checked(ctx context.Context) (string, error) {
	a.mu.Lock()
	program := a.program
	a.mu.Unlock()
	if program != "" {
		return program, nil
	}
	program, err := exec.LookPath(a.spec.Agent)
	if err != nil {
		if program, err = exec.LookPath("/usr/sbin/" + a.spec.Agent); err != nil {
			return "", fmt.Errorf("%w: it is not installed on this node: `apt-get install fence-agents`", ErrUnusable)
		}
	}
	text, err := drive.Output(ctx, program, "-o", "metadata")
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
		if !slices.Contains(m.Parameters, named{name}) {
			return "", fmt.Errorf("%w: it has no option %s: `man %s` lists them under STDIN PARAMETERS", ErrUnusable, name, a.spec.Agent)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.program = program
	return program, nil
}

// firstBytes keeps the beginning of an output. A program that hangs may write to it later.
type firstBytes struct {
	mu   sync.Mutex
	kept []byte
}

func (f *firstBytes) Write(b []byte) (int, error) {
	const most = 16 << 10
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kept = append(f.kept, b[:min(len(b), most-len(f.kept))]...)
	return len(b), nil
}

func (f *firstBytes) bytes() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return bytes.Clone(f.kept)
}
