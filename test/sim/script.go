package sim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Plan is a script: a cluster, and what happens to it. It is drawn from a seed, or read from a
// scenario.
type Plan struct {
	Shape    Shape
	Episodes []Episode
}

// Episode is a time of calm, then commands. At its end everything is repaired, and the cluster must
// settle.
type Episode struct {
	Calm time.Duration // 0: the episode begins with the cluster
	Acts []Act
	Run  time.Duration // its length after the calm; 0: until all services run again, or can't
}

// Act is one command of a script.
type Act struct {
	At      time.Duration // after the calm
	Command string        // the command
	Where   string        // the first node that it names: n1, "holder", "leader" or "dc"
	To      string        // the second one
	Service core.ServiceName
	Value   string
	For     time.Duration // a fault is repaired after this time; 0: at the end of the episode
	Much    int           // 1 to 100 in the simulator's own lines: how bad a fault is, and what it does not name
	words   string        // its operands, as they were written
}

// Parse reads a script.
func Parse(script string) (Plan, error) {
	p := Plan{Shape: Shape{Manager: core.ManagerKeepone, Nodes: 3, Services: 1, Policy: "default"}}
	for i, line := range strings.Split(script, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		if err := p.read(words[0], words[1:]); err != nil {
			return p, fmt.Errorf("line %d %q: %w", i+1, line, err)
		}
	}
	if len(p.Episodes) == 0 || p.Episodes[0].Calm == 0 && p.Episodes[0].Run == 0 {
		return p, errors.New("the script does not say how long it runs: end it with a line such as `run 60s`")
	}
	p.addServices()
	return p, nil
}

func (p *Plan) read(word string, args []string) error {
	switch word {
	case "calm":
		d, err := oneDuration(args)
		p.Episodes = append(p.Episodes, Episode{Calm: d})
		return err
	case "run":
		if len(p.Episodes) == 0 {
			p.Episodes = []Episode{{}}
		}
		d, err := oneDuration(args)
		p.Episodes[len(p.Episodes)-1].Run = d
		return err
	case "at":
		if len(args) < 2 {
			return errors.New("want a time and a command")
		}
		if len(p.Episodes) == 0 {
			p.Episodes = []Episode{{}}
		}
		a, err := parseAct(args)
		e := &p.Episodes[len(p.Episodes)-1]
		if e.Run > 0 {
			return errors.New("the script has ended with `run`: put this line before it")
		}
		e.Acts = append(e.Acts, a)
		return err
	}
	for _, s := range settings {
		if s.name == word || s.old == word {
			return s.read(&p.Shape, args)
		}
	}
	return errors.New("unknown command")
}

func oneDuration(args []string) (time.Duration, error) {
	if len(args) != 1 {
		return 0, errors.New("want one duration, such as 90s")
	}
	d, err := time.ParseDuration(args[0])
	if err == nil && d <= 0 {
		err = errors.New("want more than 0s")
	}
	return d, err
}

// parseAct reads TIME COMMAND [OPERANDS] [for TIME] [much N].
func parseAct(words []string) (a Act, err error) {
	a.Command = words[1]
	if a.At, err = time.ParseDuration(words[0]); err != nil {
		return a, err
	}
	if commandOf(a.Command).begin == nil {
		return a, fmt.Errorf("no command %q: test/scenario/README.md lists them", a.Command)
	}
	usage := usageOf(a.Command)
	rest := words[2:]
	for len(rest) > 2 || len(rest) == 2 && rest[0] == "for" {
		value := rest[len(rest)-1]
		switch rest[len(rest)-2] {
		case "for":
			a.For, err = time.ParseDuration(value)
		case "much":
			a.Much, err = strconv.Atoi(value)
		default:
			return a, a.operands(usage.args, rest)
		}
		if err != nil {
			return a, err
		}
		rest = rest[:len(rest)-2]
	}
	switch {
	case a.Much > 0 && len(rest) == 0:
	case a.Much > 0: // the simulator names a node in each line
		if a.Where = rest[0]; len(rest) > 1 || !isNode(a.Where) {
			return a, errors.New("want no operand but a node before `for` and `much`")
		}
	case strings.Contains(usage.help, "`much`"):
		return a, errors.New("say how bad it is: end the line with `much` and a number from 1 to 100")
	default:
		err = a.operands(usage.args, rest)
	}
	return a, err
}

// operands takes in the words that a command's usage asks for. NODE, SERVICE and TIME are checked.
// Others are values that the command reads.
func (a *Act) operands(usage string, words []string) error {
	a.words = strings.Join(words, " ")
	for _, want := range strings.Fields(usage) {
		name := strings.Trim(want, "[].")
		if strings.HasSuffix(want, "...") && len(words) > 0 {
			a.Value, words = strings.Join(words, " "), nil
			continue
		}
		switch {
		case len(words) > 0 && a.take(name, words[0]):
			words = words[1:]
		case !strings.HasPrefix(want, "["):
			return fmt.Errorf("usage: %s %s", a.Command, usage)
		}
	}
	if len(words) > 0 {
		return fmt.Errorf("usage: %s", strings.TrimSpace(a.Command+" "+usage))
	}
	return nil
}

// take reports whether the word is an operand of that name, and keeps it.
func (a *Act) take(name, word string) bool {
	switch name {
	case "NODE":
		if !isNode(word) {
			return false
		}
		if a.Where != "" {
			a.To = word
			return true
		}
		a.Where = word
	case "SERVICE":
		if serviceNumber(word) < 0 {
			return false
		}
		a.Service = core.ServiceName(word)
	case "TIME":
		if _, err := time.ParseDuration(word); err != nil {
			return false
		}
		a.Value = word
	default:
		a.Value = word
	}
	return true
}

// isNode reports whether a script may name a node so.
func isNode(word string) bool {
	number, err := strconv.Atoi(strings.TrimLeft(word, "nh"))
	return word == "holder" || word == "leader" || word == "dc" || err == nil && number > 0 && (word[0] == 'n' || word[0] == 'h')
}

func serviceNumber(name string) int {
	for i := range mostServices {
		if string(service(i)) == name {
			return i
		}
	}
	return -1
}

// String writes the script.
func (p Plan) String() string {
	var b strings.Builder
	for _, s := range settings {
		for _, args := range s.write(p.Shape) {
			fmt.Fprintln(&b, strings.TrimSpace(s.name+" "+args))
		}
	}
	for _, e := range p.Episodes {
		if e.Calm > 0 {
			fmt.Fprintf(&b, "calm %s\n", e.Calm)
		}
		for _, a := range e.Acts {
			fmt.Fprintf(&b, "at %s %s\n", a.At, a)
		}
		if e.Run > 0 {
			fmt.Fprintf(&b, "run %s\n", e.Run)
		}
	}
	return b.String()
}

// String writes the command without its time.
func (a Act) String() string {
	text := a.Command
	switch {
	case a.Much > 0:
		return fmt.Sprintf("%s for %s much %d", strings.TrimSpace(a.Command+" "+a.Where), a.For, a.Much)
	case a.words != "":
		text += " " + a.words
	}
	if a.For > 0 {
		text += " for " + a.For.String()
	}
	return text
}
