package ocf

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// Agent describes a resource agent: its name, parameters and actions.
type Agent struct {
	Name    string
	Version string
	Short   string
	Long    string
	Params  []Param
	Actions []Action
}

// Action is one of an agent's actions. There may be several monitors, one for each depth and role. The Do of the
// first one handles all of them.
type Action struct {
	Verb     Verb
	Timeout  time.Duration // advertised
	Interval time.Duration // advertised, of a monitor
	Depth    int           // of a monitor: OCF_CHECK_LEVEL
	Role     Role
	Do       func(ctx context.Context, c Call) (Code, error) // nil: only the parameters are checked
}

// Call is one call of an agent, beside its parameters.
type Call struct {
	Verb     Verb
	Instance string        // the resource's name, without a clone instance's number
	Depth    int           // OCF_CHECK_LEVEL
	Interval time.Duration // 0: not recurring; of a monitor: a probe
	log      io.Writer
}

// Note writes one line to standard error, which Pacemaker logs.
func (c Call) Note(format string, args ...any) {
	fmt.Fprintf(c.log, "keepone %s: %s\n", c.Verb, oneLine(fmt.Sprintf(format, args...)))
}

// Probe reports whether this monitor is a probe, which checks for a running resource before the
// first start.
func (c Call) Probe() bool { return c.Verb == Monitor && c.Interval == 0 }

// Env has the process's arguments, environment and output.
type Env struct {
	Args     []string // without the program's name
	Getenv   func(string) string
	Out, Err io.Writer
}

// Process is the Env of this process.
func Process() Env {
	return Env{Args: os.Args[1:], Getenv: os.Getenv, Out: os.Stdout, Err: os.Stderr}
}

// ReasonPrefix starts the line on standard error that Pacemaker shows as the exit reason.
const ReasonPrefix = "ocf-exit-reason:"

// Run performs the action in the only argument and returns the exit code. The action's context expires shortly
// before Pacemaker's timeout, so that the agent can still report the reason.
func (a *Agent) Run(ctx context.Context, env Env) Code {
	if len(env.Args) != 1 {
		a.usage(env.Err)
		return ErrArgs
	}
	verb := Verb(env.Args[0])
	if verb == "usage" || verb == "help" {
		a.usage(env.Out)
		return Success
	}
	action, known := a.action(verb)
	if !known {
		a.usage(env.Err)
		return ErrUnimplemented
	}
	code, err := a.do(ctx, action, env)
	if err != nil {
		code = CodeOf(err)
		fmt.Fprintf(env.Err, "%s%s\n", ReasonPrefix, oneLine(err.Error()))
	}
	return code
}

func (a *Agent) do(ctx context.Context, action Action, env Env) (Code, error) {
	if action.Verb == MetaData {
		return Success, a.WriteMetadata(env.Out)
	}
	call := newCall(action.Verb, env)
	if nameless, err := a.read(env.Getenv); err != nil {
		switch {
		case call.Probe():
			// After any other exit code of a probe, Pacemaker stops the resource and fences each node where the
			// stop fails. Here that would be every node.
			return ErrInstalled, Fail(ErrInstalled, "%v", err)
		case action.Verb != Stop && action.Verb != Demote:
			return ErrConfigured, err
		case nameless:
			call.Note("%v; nothing was ever started with these parameters", err)
			return Success, nil
		}
		call.Note("%v; continuing without it", err) // I7: the parameter was changed while the resource ran
	}
	if action.Do == nil {
		return Success, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, actionTimeout(action, env.Getenv))
	defer cancel()
	return action.Do(ctx, call)
}

func newCall(verb Verb, env Env) Call {
	depth, _ := strconv.Atoi(env.Getenv("OCF_CHECK_LEVEL")) // absent: 0
	instance, _, _ := strings.Cut(env.Getenv("OCF_RESOURCE_INSTANCE"), ":")
	return Call{
		Verb: verb, Instance: instance, Depth: depth,
		Interval: milliseconds(env.Getenv("OCF_RESKEY_CRM_meta_interval")), log: env.Err,
	}
}

// The slack is the time to exit and report the reason. It is a tenth of the timeout, within limits that suit a
// busy machine.
const (
	minSlack = 200 * time.Millisecond
	maxSlack = 3 * time.Second
)

// actionTimeout returns the timeout that Pacemaker set for this action, less the slack. A manual call has no such timeout,
// and gets the advertised one.
func actionTimeout(action Action, getenv func(string) string) time.Duration {
	timeout := action.Timeout
	if set := milliseconds(getenv("OCF_RESKEY_CRM_meta_timeout")); set > 0 {
		timeout = set
	}
	return timeout - min(max(timeout/10, minSlack), maxSlack, timeout/2)
}

// milliseconds parses one of Pacemaker's durations. It returns 0 if the value is missing or invalid.
func milliseconds(text string) time.Duration {
	const most = 365 * 24 * time.Hour // prevents an overflow, which would leave a stop no time at all
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil || ms < 0 || ms > most.Milliseconds() {
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}

func (a *Agent) action(verb Verb) (Action, bool) {
	for _, action := range a.Actions {
		if action.Verb == verb {
			return action, true
		}
	}
	return Action{}, false
}

func (a *Agent) usage(w io.Writer) {
	var verbs []string
	seen := map[Verb]bool{}
	for _, action := range a.Actions {
		if !seen[action.Verb] {
			verbs = append(verbs, string(action.Verb))
		}
		seen[action.Verb] = true
	}
	fmt.Fprintf(w, "usage: %s {%s}\nThe resource agent ocf:keepone:%s takes its parameters from OCF_RESKEY_* variables.\n",
		a.Name, strings.Join(verbs, "|"), a.Name)
}

func oneLine(text string) string { return terminal.Printable(strings.Join(strings.Fields(text), " ")) }
