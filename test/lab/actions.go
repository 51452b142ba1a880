package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

func init() {
	Handle(Command{Name: "do", Help: "do NODE ACTION...: change a node of a running lab; without arguments, list the actions", OnHost: runDo, NoLab: true})
}

const (
	// actionSocket is in the work folder, where a process outside of the lab can reach it.
	actionSocket = "actions"
	// actionBound is longer than any command takes. The longest one stops Pacemaker.
	actionBound = 2 * time.Minute
)

// action is an action on a node of a running lab. do gets the words after its name.
type action struct {
	name, args, help string
	do               func(ctx context.Context, n *Node, args []string) error
}

var actions = []action{
	{"power-cut", "", "take its power", withoutArgs((*Node).PowerCut)},
	{"power-on", "", "boot it", withoutArgs((*Node).PowerOn)},
	{"reset", "", "both at once", withoutArgs((*Node).Reset)},
	{"pause", "", "freeze all that runs on it; its links and its power stay", withoutArgs((*Node).Pause)},
	{"continue", "", "end pause", withoutArgs((*Node).Continue)},
	{"isolate", "[1|2] [in|out]", "cut its links, or one of them, or one way alone", isolateAction},
	{"silence", "heartbeats|raft|corosync", "cut it off from this conversation alone", silenceAction},
	{"partition", "NODE", "cut it off from this node alone", partitionAction},
	{"heal", "", "take back what isolate, silence and partition did", withoutArgs((*Node).Heal)},
	{"kill", "PROGRAM", "SIGKILL; it starts again after a second, as by systemd", programAction((*Node).Kill)},
	{"stop", "PROGRAM", "end it; it stays away", programAction((*Node).Stop)},
	{"halt", "PROGRAM", "SIGKILL; it stays away", programAction((*Node).Halt)},
	{"start", "PROGRAM", "run it again", programAction((*Node).Start)},
	{"start-pacemaker", "", "start corosync, then Pacemaker", withoutArgs((*Node).StartPacemaker)},
	{"signal", "STOP|CONT|TERM|KILL NAME", "signal each process of this name, also in containers", signalAction},
	{"unplug", "", "unplug its cable to the clients' network, if the lab has one", plugAction(false)},
	{"plug", "", "plug it in again", plugAction(true)},
	{"bmc", "FAULT|heal", "break its BMC, or heal it", bmcAction},
}

func actionList() string {
	var list strings.Builder
	for _, v := range actions {
		fmt.Fprintf(&list, "    %-40s %s\n", strings.TrimSpace(v.name+" "+v.args), v.help)
	}
	fmt.Fprintf(&list, "  PROGRAM is one of %s, %s, %s, %s\n", Daemon, Guard, Corosync, Pacemakerd)
	fmt.Fprintf(&list, "  FAULT is one of %s\n", bmcFaults)
	return list.String()
}

// withoutArgs returns an action that takes no arguments.
func withoutArgs(do func(*Node, context.Context) error) func(context.Context, *Node, []string) error {
	return func(ctx context.Context, n *Node, args []string) error {
		if len(args) > 0 {
			return fmt.Errorf("%w: nothing may follow, %q does", ErrUsage, args)
		}
		return do(n, ctx)
	}
}

func programAction(do func(*Node, context.Context, Program) error) func(context.Context, *Node, []string) error {
	return func(ctx context.Context, n *Node, args []string) error {
		if len(args) != 1 || !slices.Contains([]Program{Daemon, Guard, Corosync, Pacemakerd}, Program(args[0])) {
			return fmt.Errorf("%w: %q is no PROGRAM", ErrUsage, strings.Join(args, " "))
		}
		return do(n, ctx, Program(args[0]))
	}
}

func isolateAction(ctx context.Context, n *Node, args []string) error {
	link, way := AllLinks, BothWays
	for _, word := range args {
		switch word {
		case "1", "2":
			link = int(word[0] - '1')
		case "in":
			way = Inbound
		case "out":
			way = Outbound
		default:
			return fmt.Errorf("%w: %q is neither a link (1, 2) nor a way (in, out)", ErrUsage, word)
		}
	}
	return n.Isolate(ctx, link, way)
}

func silenceAction(ctx context.Context, n *Node, args []string) error {
	talk, known := map[string]Traffic{"heartbeats": HeartbeatTraffic, "raft": RaftTraffic, "corosync": CorosyncTraffic}[strings.Join(args, " ")]
	if !known {
		return fmt.Errorf("%w: silence heartbeats, raft or corosync", ErrUsage)
	}
	return n.BlockTraffic(ctx, talk)
}

func partitionAction(ctx context.Context, n *Node, args []string) error {
	other := n.lab.nodeNamed(strings.Join(args, " "))
	if other == nil || other == n {
		return fmt.Errorf("%w: partition from another node", ErrUsage)
	}
	return n.Partition(ctx, other)
}

func signalAction(_ context.Context, n *Node, args []string) error {
	signals := map[string]syscall.Signal{"STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT, "TERM": syscall.SIGTERM, "KILL": syscall.SIGKILL}
	if len(args) != 2 || signals[args[0]] == 0 {
		return fmt.Errorf("%w: signal STOP, CONT, TERM or KILL, and the name of a process", ErrUsage)
	}
	return n.SignalProgram(args[1], signals[args[0]])
}

func plugAction(in bool) func(context.Context, *Node, []string) error {
	return withoutArgs(func(n *Node, _ context.Context) error { return n.PlugClients(in) })
}

const bmcFaults = "dead, slow [2s], wrong-password, says-off, ignores-off, slow-off [2s], swapped NODE"

func bmcAction(ctx context.Context, n *Node, args []string) error {
	b := n.BMC()
	switch words := strings.Join(args, " "); {
	case words == "dead":
		b.StopAnswering()
	case words == "wrong-password":
		return b.WrongPassword(ctx)
	case words == "heal":
		return b.Heal(ctx)
	case words == "says-off":
		b.ReportOff()
	case words == "ignores-off":
		b.IgnorePowerOff()
	case len(args) == 2 && args[0] == "swapped" && n.lab.nodeNamed(args[1]) != nil:
		b.Swap(n.lab.nodeNamed(args[1]).BMC())
	case len(args) > 0 && len(args) < 3 && (args[0] == "slow" || args[0] == "slow-off"):
		by, err := time.ParseDuration(append(args, "2s")[1])
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUsage, err)
		}
		if args[0] == "slow" {
			b.DelayAnswers(by)
		} else {
			b.DelayPowerOff(by)
		}
	default:
		return fmt.Errorf("%w: bmc heal, or one of %s", ErrUsage, bmcFaults)
	}
	return nil
}

// Do runs an action of `keepone-lab do` on the node, such as "bmc", "dead".
func (n *Node) Do(ctx context.Context, words ...string) error {
	i := slices.IndexFunc(actions, func(v action) bool { return len(words) > 0 && v.name == words[0] })
	if i < 0 {
		return fmt.Errorf("%w: no action %q:\n%s", ErrUsage, strings.Join(words[:min(1, len(words))], ""), actionList())
	}
	ctx, cancel := context.WithTimeout(ctx, actionBound)
	defer cancel()
	if err := actions[i].do(ctx, n, words[1:]); err != nil {
		return fmt.Errorf("%s of %s: %w", words[0], n.Name, err)
	}
	return nil
}

// runAction runs a command: NODE VERB...
func (l *Lab) runAction(ctx context.Context, words []string) (string, error) {
	if len(words) < 2 {
		return "", fmt.Errorf("%w: NODE VERB", ErrUsage)
	}
	n := l.nodeNamed(words[0])
	if n == nil {
		return "", fmt.Errorf("%w: no node %q: there are n1 to n%d", ErrUsage, words[0], len(l.nodes))
	}
	began := time.Now()
	if err := n.Do(ctx, words[1:]...); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s: done after %v\n", strings.Join(words, " "), time.Since(began).Round(time.Millisecond)), nil
}

// runDo is `keepone-lab do`. It sends the words to the running lab.
func runDo(_ context.Context, host *Host, args []string) error {
	if len(args) < 2 {
		fmt.Fprintf(host.Stdio.Err, "do NODE VERB, where VERB is\n%s", actionList())
		return fmt.Errorf("%w: do NODE VERB", ErrUsage)
	}
	work := host.Work
	if work == "" {
		var err error
		if work, err = findRunningLab(); err != nil {
			return err
		}
	}
	answer, err := sendCommand(filepath.Join(work, actionSocket), actionBound, args)
	if err != nil {
		return err
	}
	_, err = io.WriteString(host.Stdio.Out, answer)
	return err
}

// findRunningLab returns the work folder of the only lab that accepts commands.
func findRunningLab() (string, error) {
	sockets, _ := filepath.Glob(filepath.Join(os.TempDir(), workPrefix+"*", actionSocket))
	var works []string
	for _, socket := range sockets {
		if conn, err := net.DialTimeout("unix", socket, time.Second); err == nil { // refused if the lab was killed
			conn.Close()
			works = append(works, filepath.Dir(socket))
		}
	}
	switch len(works) {
	case 0:
		return "", errors.New("no lab is up: make lab; one with a work folder of your own: -work FOLDER")
	case 1:
		return works[0], nil
	}
	return "", fmt.Errorf("several labs are up: select one with -work: %s", strings.Join(works, ", "))
}
