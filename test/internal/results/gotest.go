package results

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const modulePrefix = "github.com/keepone-ha/keepone/"

// event is a line of `go test -json`, see `go doc test2json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// runningPackage is a package whose last event has not arrived.
type runningPackage struct {
	Package
	output map[string][]string // of each test that has neither passed nor been skipped; "" is the package itself
}

// ReadGoTest returns the results in the output of `go test -json`. It prints one line for each package with tests, and
// the output of whatever has failed.
func ReadGoTest(in io.Reader, out io.Writer) ([]Package, error) {
	var finished []Package
	running := map[string]*runningPackage{}
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return finished, nil
		}
		if err != nil {
			return finished, fmt.Errorf("read the output of go test: %w", err)
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)}
		}
		if e.Package == "" { // from the compiler
			fmt.Fprint(out, e.Output)
			continue
		}
		p := running[e.Package]
		if p == nil {
			p = &runningPackage{output: map[string][]string{}}
			p.Package = Package{Name: strings.TrimPrefix(e.Package, modulePrefix), Skipped: map[string]string{}}
			running[e.Package] = p
		}
		if e.Test == "" && (e.Action == "pass" || e.Action == "fail") {
			p.finish(e, out)
			finished = append(finished, p.Package)
			continue
		}
		p.note(e)
	}
}

// logPrefix is the place in the code with which package testing begins a message.
var logPrefix = regexp.MustCompile(`^\s+\S+\.go:\d+: `)

func (p *runningPackage) note(e event) {
	isCounted := e.Test != "" && !strings.Contains(e.Test, "/")
	switch e.Action {
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			p.output[e.Test] = append(p.output[e.Test], e.Output)
		}
	case "pass":
		if isCounted {
			p.Passed++
		}
		delete(p.output, e.Test)
	case "fail":
		if isCounted {
			p.Failed = append(p.Failed, e.Test)
		}
	case "skip":
		if isCounted {
			p.Skipped[e.Test] = lastMessage(p.output[e.Test])
		}
		delete(p.output, e.Test)
	}
}

func lastMessage(output []string) string {
	for _, line := range slices.Backward(output) {
		if prefix := logPrefix.FindString(line); prefix != "" {
			return strings.TrimSpace(line[len(prefix):])
		}
	}
	return "the test gives no reason"
}

func (p *runningPackage) finish(e event, out io.Writer) {
	p.Seconds = e.Elapsed
	own := p.output[""]
	if e.Action == "pass" {
		fmt.Fprint(out, strings.Join(own[max(len(own)-1, 0):], ""))
		return
	}
	delete(p.output, "")
	for _, test := range slices.Sorted(maps.Keys(p.output)) {
		fmt.Fprint(out, strings.Join(p.output[test], ""))
	}
	fmt.Fprint(out, strings.Join(own, ""))
	if len(p.Failed) == 0 {
		p.Failed = []string{"(no build, a crash or a timeout)"}
	}
}
