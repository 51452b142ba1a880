package history

// The tests in this file fail if the writer of a reason is reworded and the decoder is not.

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

var (
	// logLine matches a line of a scenario's log: time, kind, and the rest without the phases.
	logLine = regexp.MustCompile(`(?m)^ *[0-9.]+s (\S+) +(.*?)(?: (?:detect|fence|stop|decide|storage|start|probe)=\S+)*$`)
	// logFields matches the fields that precede the reason: service, epoch, nodes and proof.
	logFields = regexp.MustCompile(`^(?:(?:one|two|three|s\d+) )?(?:@\d+ )?(?:(?:\S*→\S*|[nh]\d+) )?(?:\[(\S+)\] )?`)
)

// scenarioEvents returns the events in the expected logs of all scenarios. The real writers have produced them.
func scenarioEvents(t *testing.T) []core.Event {
	t.Helper()
	files, err := filepath.Glob("../../test/scenario/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	var events []core.Event
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range logLine.FindAllStringSubmatch(string(text), -1) {
			kind := core.EventKind(line[1])
			if forms[kind] == nil {
				continue // a line of the simulator itself
			}
			fields := logFields.FindStringSubmatch(line[2])
			events = append(events, core.Event{Kind: kind, Proof: core.ProofKind(fields[1]), Reason: line[2][len(fields[0]):]})
		}
	}
	if len(events) < 1000 {
		t.Fatalf("the scenarios have only %d events", len(events))
	}
	return events
}

func TestEventsOfScenariosAreKnown(t *testing.T) {
	for _, e := range scenarioEvents(t) {
		r := Decode(e)
		if r.What == Unknown {
			t.Errorf("%s %q is unknown", e.Kind, e.Reason)
		}
		if r.What == NodeChanged && r.Duration == 0 {
			t.Errorf("%q does not say how long the node was silent", e.Reason)
		}
	}
}

// productStrings returns the string literals of the product outside this package, one on each line.
func productStrings(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		isProduct := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if err != nil || !isProduct || filepath.Dir(path) == "." {
			return err
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
		for {
			_, kind, literal := s.Scan()
			if kind == token.EOF {
				return nil
			}
			if kind == token.STRING {
				text, _ := strconv.Unquote(literal)
				all.WriteString("\n" + text + "\n")
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// writtenInParts lists, by pattern, the string literals of the writers that assemble a reason from several parts.
var writtenInParts = map[string][]string{
	"stopped: this node shuts down":                            {"stopped: ", "this node shuts down"},
	"{command}: {detail}":                                      {"%s: %s was %s", "%s %s: %s %s"},
	"restore drill from {text}":                                {"restore drill", "%s from %s, requested by %s: %s"},
	"restore drill from {text}, requested by {user}: {detail}": {"%s from %s, requested by %s: %s"},
	"restore drill from {text}, requested by {user}: passed with the backup of {time}": {"passed with the backup of "},
	"restore drill from {text}, requested by {user}: passed with the backup of {time}; the restored volume is not removed: {detail}": {
		"; the restored volume is not removed: ",
	},
}

// TestEachFormHasAWriter requires that a form occurs in a scenario, or else that its literal text occurs in the source.
func TestEachFormHasAWriter(t *testing.T) {
	inScenarios := map[form]bool{}
	for _, e := range scenarioEvents(t) {
		inScenarios[firstMatch(e)] = true
	}
	source := productStrings(t)
	field := regexp.MustCompile(`[.:]? ?\{\w+\}`)
	for kind, list := range forms {
		for _, f := range list {
			if inScenarios[f] {
				continue
			}
			literals := field.Split(f.pattern, -1)
			if parts, isAssembled := writtenInParts[f.pattern]; isAssembled {
				literals = nil
				for _, part := range parts {
					literals = append(literals, "\n"+part+"\n")
				}
			}
			for _, literal := range literals {
				if !strings.Contains(source, literal) {
					t.Errorf("%s %q: no writer contains %q", kind, f.pattern, literal)
				}
			}
		}
	}
}
