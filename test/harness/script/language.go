package script

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
)

// scriptCommand is a command of scripts. Exactly one of do, prints and around is set.
type scriptCommand struct {
	args int // at least
	do   func(s *script, args []string) error
	// prints is a command with output and an exit code, which the line can check.
	prints func(s *script, args []string) (string, error)
	// around gets its args, and a function that runs the rest of the line.
	around func(s *script, args []string, rest func() error) error
}

// scriptCommands is filled by init functions, because commands run other commands.
var scriptCommands = map[string]scriptCommand{}

func init() {
	maps.Copy(scriptCommands, map[string]scriptCommand{
		"lab":     {do: func(*script, []string) error { return nil }}, // parseLab has read it
		"within":  {args: 1, around: withDuration((*script).within)},
		"during":  {args: 1, around: withDuration((*script).during)},
		"at-most": {args: 1, around: withDuration((*script).atMost)},
		"for":     {args: 2, around: (*script).forEach},
		"run":     {args: 1, do: (*script).runPart},
		"sleep":   {args: 1, do: (*script).sleep},
		"says":    {args: 1, do: func(s *script, args []string) error { return matchAll(s.output, args) }},
		"set":     {args: 2, do: func(s *script, args []string) error { s.set(args[0], strings.Join(args[1:], "\n")); return nil }},
		"capture": {args: 1, do: (*script).capture},
		"field":   {args: 2, do: (*script).field},
		"check":   {args: 3, do: func(_ *script, args []string) error { return compare(args) }},
	})
}

// commandNames returns the words with which a line may begin.
func commandNames() []string {
	return append(slices.Collect(maps.Keys(scriptCommands)), "?", "exit", "refused")
}

// do runs one line: [EXIT] COMMAND ARGS [=> PATTERNS].
func (s *script) do(line []string) error {
	want, words, err := cutExit(line)
	if err != nil {
		return err
	}
	command, known := scriptCommands[words[0]]
	args, patterns := words[1:], []string(nil)
	if at := slices.Index(args, "=>"); at >= 0 && command.around == nil {
		args, patterns = args[:at], args[at+1:]
	}
	switch {
	case !known:
		return fmt.Errorf("no command %q", words[0])
	case len(args) < command.args, command.around != nil && len(args) == command.args:
		return fmt.Errorf("%s has too few arguments", words[0])
	case command.prints == nil && (len(words) < len(line) || patterns != nil):
		return fmt.Errorf("%s has no exit code and no output", words[0])
	case command.around != nil:
		return command.around(s, args[:command.args], func() error { return s.do(args[command.args:]) })
	case command.do != nil:
		s.logf("> %s", words[0])
		return command.do(s, args)
	}
	began := time.Now()
	s.output, err = command.prints(s, args)
	s.logf("> %s %s → %s", words[0], strings.Join(args, " "), strings.TrimSpace(s.output))
	if err := want.check(err, time.Since(began)); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(s.output))
	}
	return matchAll(s.output, patterns)
}

// exitCode is the error of a command that ran, and did not end with 0.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// expectedExit is a range of exit codes. limit is the time for the command; 0: none.
type expectedExit struct {
	from, to int
	limit    time.Duration
}

// cutExit returns what the beginning of a line expects of its command, and the rest of the line.
func cutExit(line []string) (want expectedExit, rest []string, err error) {
	switch rest = line[1:]; {
	case line[0] == "!":
		want = expectedExit{from: 1, to: 255}
	case line[0] == "?":
		want = expectedExit{from: -1, to: 255} // -1: ended by a signal
	case line[0] == "refused":
		want = expectedExit{from: harness.ExitRefused, to: harness.ExitRefused, limit: 10 * time.Second}
	case line[0] == "exit" && len(rest) > 0:
		want.from, err = strconv.Atoi(rest[0])
		want.to, rest = want.from, rest[1:]
	default:
		rest = line
	}
	if err == nil && len(rest) == 0 {
		err = fmt.Errorf("a command must follow %s", line[0])
	}
	return want, rest, err
}

// check returns an error unless a command ended as expected. A command that could not run at all, as on
// a node that is off, never did.
func (e expectedExit) check(result error, took time.Duration) error {
	var code exitCode
	var exit *exec.ExitError
	switch {
	case errors.As(result, &exit):
		code = exitCode(exit.ExitCode())
	case result != nil && !errors.As(result, &code):
		return result
	}
	switch {
	case int(code) < e.from || int(code) > e.to:
		if e.from != e.to {
			return fmt.Errorf("%w, expected a failure", code)
		}
		return fmt.Errorf("%w, expected %d", code, e.from)
	case e.limit > 0 && took > e.limit:
		return fmt.Errorf("it ended after %s, expected %s at most", took, e.limit)
	}
	return nil
}

// matchAll returns an error unless the output matches each pattern: text, =whole text or ~expression.
// After ! it must not match.
func matchAll(output string, patterns []string) error {
	for _, pattern := range patterns {
		text, negated := strings.CutPrefix(pattern, "!")
		var found bool
		switch {
		case text == "":
			return errors.New("a pattern is empty: is its variable set?")
		case text[0] == '=':
			found = strings.TrimSpace(output) == text[1:]
		case text[0] == '~':
			expression, err := regexp.Compile("(?m)" + text[1:])
			if err != nil {
				return err
			}
			found = expression.MatchString(output)
		default:
			found = harness.Contains("it", output, []string{text}) == nil
		}
		if found == negated {
			return fmt.Errorf("expected %q, got: %s", pattern, strings.TrimSpace(output))
		}
	}
	return nil
}

// withDuration parses the duration of a command around another one.
func withDuration(around func(*script, time.Duration, func() error) error) func(*script, []string, func() error) error {
	return func(s *script, args []string, rest func() error) error {
		d, err := time.ParseDuration(args[0])
		if err != nil {
			return err
		}
		return around(s, d, rest)
	}
}

func (s *script) within(bound time.Duration, rest func() error) error {
	return harness.Await(s.ctx, bound, "no success", rest)
}

func (s *script) during(d time.Duration, rest func() error) error {
	for end := time.Now().Add(d); time.Now().Before(end); {
		if err := errors.Join(rest(), harness.Pass(s.ctx, 200*time.Millisecond)); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) atMost(limit time.Duration, rest func() error) error {
	began := time.Now()
	if err := rest(); err != nil {
		return err
	}
	if took := time.Since(began); took > limit {
		return fmt.Errorf("it took %s, expected %s at most", took, limit)
	}
	return nil
}

// forEach sets a variable to each element of a list. Only a part sees it: the line itself is expanded
// before.
func (s *script) forEach(args []string, rest func() error) error {
	for value := range strings.SplitSeq(args[1], ",") {
		s.set(args[0], value)
		if err := rest(); err != nil {
			return fmt.Errorf("%s: %w", value, err)
		}
	}
	return nil
}

// runPart runs a part, after it has set the variables NAME=VALUE that follow its name.
func (s *script) runPart(args []string) error {
	path, err := s.file(args[0])
	if err != nil {
		return err
	}
	for _, arg := range args[1:] {
		name, value, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("%q is not NAME=VALUE", arg)
		}
		s.set(name, value)
	}
	return s.runFile(path)
}

func (s *script) sleep(args []string) error {
	d, err := time.ParseDuration(args[0])
	if err != nil {
		return err
	}
	return harness.Pass(s.ctx, d)
}

// capture sets a variable to the last output, or to the group of an expression in it.
func (s *script) capture(args []string) error {
	if len(args) == 1 {
		s.set(args[0], strings.TrimSpace(s.output))
		return nil
	}
	expression, err := regexp.Compile("(?m)" + args[1])
	if err != nil {
		return err
	}
	groups := expression.FindStringSubmatch(s.output)
	if len(groups) != 2 {
		return fmt.Errorf("expected %q with one group, got: %s", args[1], s.output)
	}
	s.set(args[0], groups[1])
	return nil
}

func (s *script) field(args []string) error {
	value, err := jsonField(s.output, args[1])
	s.set(args[0], value)
	return err
}

// jsonField returns a field of the JSON value at the beginning of a text. In a list, an element of the
// path is an index, the name of an object, or "count".
func jsonField(text, path string) (string, error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return "", fmt.Errorf("read JSON: %w: %s", err, text)
	}
	for key := range strings.SplitSeq(path, ".") {
		object, _ := value.(map[string]any)
		if list, ok := value.([]any); ok {
			object = map[string]any{"count": len(list)}
			for i, element := range list {
				object[strconv.Itoa(i)] = element
				if named, ok := element.(map[string]any); ok {
					object[fmt.Sprint(named["name"])] = named
				}
			}
		}
		if value = object[key]; value == nil {
			return "", fmt.Errorf("no field %s in %s", path, text)
		}
	}
	return fmt.Sprint(value), nil
}

// compare returns an error unless A OPERATOR B [+ N] is true. = and != also compare texts.
func compare(args []string) error {
	a, errA := strconv.ParseFloat(args[0], 64)
	b, errB := strconv.ParseFloat(args[2], 64)
	var more float64
	var errMore error
	switch {
	case len(args) == 5 && args[3] == "+":
		more, errMore = strconv.ParseFloat(args[4], 64)
	case len(args) != 3 || args[0] == "" || args[2] == "":
		return fmt.Errorf("%q is not A OPERATOR B [+ N]: are its variables set?", args)
	}
	order := cmp.Compare(a, b+more)
	if err := errors.Join(errA, errB, errMore); err != nil {
		if len(args) != 3 || args[1] != "=" && args[1] != "!=" {
			return err
		}
		order = cmp.Compare(args[0], args[2])
	}
	if !map[string]bool{"=": order == 0, "!=": order != 0, ">": order > 0, ">=": order >= 0, "<=": order <= 0}[args[1]] {
		return fmt.Errorf("not true: %s", strings.Join(args, " "))
	}
	return nil
}

// replace replaces the first match of a text or ~expression by lines. It returns an error without one.
func replace(text, old string, lines []string) (string, error) {
	source, isExpression := strings.CutPrefix(old, "~")
	if !isExpression {
		source = regexp.QuoteMeta(old)
	}
	expression, err := regexp.Compile("(?m)" + source)
	if err != nil {
		return text, err
	}
	at := expression.FindStringIndex(text)
	if at == nil {
		return text, fmt.Errorf("there is no %q to replace", old)
	}
	return text[:at[0]] + strings.Join(lines, "\n") + text[at[1]:], nil
}
