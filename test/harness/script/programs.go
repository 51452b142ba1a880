package script

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// The commands of scripts that run programs, change files on nodes, and read the lab's state.
func init() {
	maps.Copy(scriptCommands, map[string]scriptCommand{
		"on":     {args: 2, prints: onNodes((*script).exec)},
		"inside": {args: 2, prints: onNodes((*script).inside)},
		"shell":  {args: 2, prints: onNodes((*script).shell)},
		"rbd":    {args: 1, prints: func(s *script, args []string) (string, error) { return s.c.RBD(s.ctx, args...) }},
		"ceph":   {args: 1, prints: func(s *script, args []string) (string, error) { return s.c.Ceph(s.ctx, args...) }},
		"admin":  {args: 1, prints: func(s *script, args []string) (string, error) { return harness.RunAsAdmin(s.ctx, s.c.Lab, args[0]) }},

		"launch": {args: 2, do: doOnNodes((*script).launch)},
		"output": {prints: ofLaunched(func(*script, []string) error { return nil })},
		"ended":  {args: 1, prints: ofLaunched((*script).ended)},
		"ctrl-c": {prints: ofLaunched((*script).ctrlC)},
		"cancel": {prints: ofLaunched((*script).cancel)},

		"put": {args: 3, do: doOnNodes(func(s *script, n *lab.Node, args []string) error {
			return harness.Put(s.ctx, n, args[0], strings.Join(args[1:], "\n"))
		})},
		"replace": {args: 4, do: doOnNodes((*script).replaceInFile)},

		"status": {args: 2, prints: onNodes((*script).statusField)},
		"event":  {args: 2, prints: (*script).eventField},
		"events": {args: 1, prints: (*script).countEvents},
		"logged": {args: 2, prints: onNodes((*script).logged)},
		"show":   {args: 1, prints: (*script).show},
	})
}

// nodes returns the nodes of a list such as n1,n3. "any" is a node that can be queried.
func (s *script) nodes(list string) ([]*lab.Node, error) {
	var nodes []*lab.Node
	for name := range strings.SplitSeq(list, ",") {
		n := s.c.Named(name)
		if name == "any" {
			n = s.c.AnyUp()
		}
		if n == nil {
			return nil, fmt.Errorf("no node %q", name)
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// onNodes runs a command on each node of its first argument, and joins the output. With several nodes
// each one must succeed.
func onNodes(run func(*script, *lab.Node, []string) (string, error)) func(*script, []string) (string, error) {
	return func(s *script, args []string) (string, error) {
		nodes, err := s.nodes(args[0])
		if err != nil {
			return "", err
		}
		if len(nodes) == 1 {
			return run(s, nodes[0], args[1:])
		}
		var all strings.Builder
		for _, n := range nodes {
			out, err := run(s, n, args[1:])
			if all.WriteString(out); err != nil {
				return all.String(), fmt.Errorf("on %s: %s", n.Name, err.Error()) // no exit code for ! to accept
			}
		}
		return all.String(), nil
	}
}

// doOnNodes is onNodes for a command without output.
func doOnNodes(do func(*script, *lab.Node, []string) error) func(*script, []string) error {
	run := onNodes(func(s *script, n *lab.Node, args []string) (string, error) { return "", do(s, n, args) })
	return func(s *script, args []string) error {
		_, err := run(s, args)
		return err
	}
}

func (s *script) exec(n *lab.Node, argv []string) (string, error) { return n.Exec(s.ctx, argv...) }

func (s *script) inside(n *lab.Node, argv []string) (string, error) {
	return n.Exec(s.ctx, append([]string{"keeponed", "helper", "exec", "--service", harness.Service, "--"}, argv...)...)
}

// shell runs a section of the script with sh, and passes the other arguments to it.
func (s *script) shell(n *lab.Node, args []string) (string, error) {
	path, err := s.file(args[0])
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	return n.Exec(s.ctx, append([]string{"sh", "-ec", string(text)}, args...)...)
}

func (s *script) launch(n *lab.Node, argv []string) (err error) {
	s.logf("%s: %s …", n.Name, strings.Join(argv, " "))
	s.launched, err = n.Launch(s.ctx, argv...)
	return err
}

// ofLaunched does something to the launched program, and prints all of its output.
func ofLaunched(do func(*script, []string) error) func(*script, []string) (string, error) {
	return func(s *script, args []string) (string, error) {
		if s.launched == nil {
			return "", errors.New("no program was launched")
		}
		err := do(s, args)
		return s.launched.Output(), err
	}
}

func (s *script) ended(args []string) error {
	bound, err := time.ParseDuration(args[0])
	if err != nil {
		return err
	}
	code, err := s.launched.Wait(bound)
	if err == nil && code != 0 {
		err = exitCode(code)
	}
	return err
}

func (s *script) ctrlC([]string) error {
	if err := s.launched.Interrupt(); err != nil {
		return err
	}
	return s.ended([]string{harness.AtOnce.String()})
}

// cancel is ctrlC for a program that may have exited by itself.
func (s *script) cancel([]string) error {
	err := s.launched.Interrupt()
	if err != nil && !errors.Is(err, lab.ErrExited) {
		return err
	}
	return s.ended([]string{harness.AtOnce.String()})
}

func (s *script) replaceInFile(n *lab.Node, args []string) error {
	text, err := n.Exec(s.ctx, "cat", args[0])
	if err == nil {
		text, err = replace(text, args[1], args[2:])
	}
	if err != nil {
		return err
	}
	return harness.Put(s.ctx, n, args[0], text)
}

// statusField prints a field of a node's status. A node without quorum has a status too.
func (s *script) statusField(n *lab.Node, args []string) (string, error) {
	out, _ := s.c.Keepone(s.ctx, n, harness.Look...)
	return jsonField(out, args[0])
}

// eventField prints a field of the service's newest event of a kind.
func (s *script) eventField(args []string) (string, error) {
	e, err := s.c.LastEvent(s.ctx, s.witness(), args[0])
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(e)
	if err != nil {
		return "", err
	}
	return jsonField(string(text), args[1])
}

// countEvents prints how many events have one of the kinds and all the words.
func (s *script) countEvents(args []string) (string, error) {
	events, err := s.c.History(s.ctx, s.witness())
	kinds := strings.Split(args[0], ",")
	events = slices.DeleteFunc(events, func(e harness.Event) bool {
		return args[0] != "any" && !slices.Contains(kinds, e.Kind) || harness.Contains("it", e.Reason, args[1:]) != nil
	})
	return strconv.Itoa(len(events)), err
}

// witness returns a node whose history is current: not the holder, which may hang, unless it is alone.
func (s *script) witness() *lab.Node {
	if n := s.c.AnyUp(s.c.Named(s.vars["holder"])); n.IsUp() {
		return n
	}
	return s.c.AnyUp()
}

// logged prints the first line of the daemon's log that has all the words. Without one it ends with 1.
func (s *script) logged(n *lab.Node, words []string) (string, error) {
	text, err := os.ReadFile(n.LogPath(lab.Daemon))
	if err != nil {
		return "", fmt.Errorf("read log: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		if harness.Contains("it", line, words) == nil {
			return line, nil
		}
	}
	return fmt.Sprintf("no line has %q", words), exitCode(1)
}

// show prints what the lab knows without the product's word for it.
func (s *script) show(args []string) (string, error) {
	where := func(has func(*lab.Node) bool) (string, error) {
		return nodeList(slices.DeleteFunc(slices.Clone(s.c.Nodes()), func(n *lab.Node) bool { return !has(n) })), nil
	}
	switch {
	case len(args) == 1 && args[0] == "powered":
		return where((*lab.Node).IsUp)
	case len(args) == 1 && args[0] == "processes":
		return where(harness.Populated)
	case len(args) == 1 && args[0] == "containers":
		return where(func(n *lab.Node) bool { _, err := harness.ContainerInit(n); return err == nil })
	case len(args) == 1 && args[0] == "lock":
		return s.c.Locker(s.ctx)
	case len(args) == 1 && args[0] == "snapshots":
		return s.c.Snapshots(s.ctx, s.c.AnyUp())
	case len(args) == 1 && args[0] == "answer":
		if err := s.c.AnswersNow(s.ctx); err != nil {
			return err.Error(), exitCode(1)
		}
		return "", nil
	case len(args) == 1:
		return "", fmt.Errorf("can't show %s", args[0])
	case args[0] == "started":
		view, err := s.c.AnyUp().CRM(s.ctx)
		return view.Holder(args[1]), err
	}
	nodes, err := s.nodes(args[1])
	if err != nil {
		return "", err
	}
	switch n := nodes[0]; args[0] {
	case "power-offs":
		sum := 0
		for _, n := range nodes {
			sum += n.BMC().OffOrders()
		}
		return strconv.Itoa(sum), nil
	case "power-reads":
		return strconv.Itoa(n.BMC().PowerReads()), nil
	case "init":
		return harness.InitLife(n)
	case "bmc-password":
		return n.BMC().Password, nil
	case "disk":
		return n.Path("/"), nil
	}
	return "", fmt.Errorf("can't show %s of a node", args[0])
}

// nodeList returns the names as n1,n3.
func nodeList(nodes []*lab.Node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return strings.Join(names, ",")
}
