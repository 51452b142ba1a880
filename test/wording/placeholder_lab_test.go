//go:build lab

package wording

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// speakToPrograms are the files whose strings are commands for other programs, parts of their responses, or the lines
// of a stored file. Only the errors in them are replaced.
var speakToPrograms = []string{
	"pkg/base/program",
	"pkg/driver",
	"pkg/network",
	"pkg/node/probe",
	"pkg/storage/blockfs",
	"pkg/storage/cephcli",
	"pkg/storage/cephmon",
	"pkg/storage/dmcache",
	"pkg/storage/imagefs",
	"pkg/storage/krbd",
	"pkg/storage/lun",
	"pkg/storage/rbd",
	"pkg/base/xmlrpc",
	"pkg/node/guard/lease_file.go",
	"pkg/node/guard/peers.go",
}

var (
	verb = regexp.MustCompile(`%[-+# 0-9.\[\]*]*[a-zA-Z%]`)
	// A command may continue in the next string, which then begins with the closing quote.
	commandOrVerb = regexp.MustCompile("`keepone [^`]*(`|$)|" + verb.String())
	openCommand   = regexp.MustCompile("`keepone [^`]*$")
	twoWords      = regexp.MustCompile(`[a-z]{2}[:,.;]? +[a-zA-Z%]|[a-zA-Z][:,.;]? +[a-z]{2}|^ [a-z]{2}|[a-z]{2}:? $`)
)

// replacer gives each sentence in the source a placeholder of its own. Code that searches one for a word then finds nothing.
type replacer struct {
	stored string // source of the file with the stored forms
	count  int
}

// isStored reports whether a string is a part of a stored reason.
func (r *replacer) isStored(text string) bool {
	for _, part := range verb.Split(text, -1) {
		if !strings.Contains(r.stored, part) {
			return false
		}
	}
	return true
}

// placeholder keeps the verbs of a format, so that names and errors are still passed on. It also keeps the commands of
// keepone, because the simulated operator runs only those that the status prints.
func (r *replacer) placeholder(text string) string {
	r.count++
	begin, end := " ", " "
	if strings.HasPrefix(text, "`") {
		begin = "` "
	}
	if openCommand.MatchString(text) {
		end = ""
	}
	words := append([]string{fmt.Sprintf("§%d", r.count)}, commandOrVerb.FindAllString(text, -1)...)
	return begin + strings.Join(words, " ") + end
}

// rewrite returns the source of a file with placeholders.
func (r *replacer) rewrite(file sourceFile) []byte {
	var out []byte
	copied := 0
	replace := func(node ast.Node) {
		text, isString := stringValue(node)
		if !isString || !twoWords.MatchString(text) || r.isStored(text) {
			return
		}
		out = append(out, file.text[copied:file.positions.Position(node.Pos()).Offset]...)
		out = strconv.AppendQuote(out, r.placeholder(text))
		copied = file.positions.Position(node.End()).Offset
	}
	onlyErrors := file.isBelow(speakToPrograms...)
	ast.Inspect(file.syntax, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.Field: // its only string is a tag
			return false
		case *ast.CallExpr:
			if name := calledName(node); onlyErrors && (name == "errors.New" || name == "fmt.Errorf") {
				replace(node.Args[0])
			}
		case *ast.BasicLit:
			if !onlyErrors {
				replace(node)
			}
		}
		return true
	})
	return append(out, file.text[copied:]...)
}

// writeOverlay returns a file for `go build -overlay` with which the product has no sentences.
func writeOverlay(t *testing.T) string {
	t.Helper()
	stored, err := os.ReadFile(filepath.Join(root, storedForms))
	if err != nil {
		t.Fatal(err)
	}
	r := replacer{stored: string(stored)}
	dir := t.TempDir()
	replaced := map[string]string{}
	for i, file := range productFiles(t, "pkg") {
		if file.path == storedForms {
			continue
		}
		replaced[file.path] = filepath.Join(dir, fmt.Sprintf("%d.go", i))
		if err := os.WriteFile(replaced[file.path], r.rewrite(file), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d sentences are replaced", r.count)
	if r.count < 3000 {
		t.Fatal("too few sentences were found")
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(path, overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// behaviour builds the simulator, and returns its lines for each scenario.
func behaviour(t *testing.T, buildFlags ...string) map[string][]string {
	t.Helper()
	run := func(program string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir = root
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out[max(0, len(out)-4000):])
		}
		return string(out)
	}
	simulator := filepath.Join(t.TempDir(), "sim")
	run("go", slices.Concat([]string{"build", "-o", simulator}, buildFlags, []string{"./test/sim/cmd/sim"})...)
	scenarios, err := fs.Glob(os.DirFS(root), "test/scenario/*.txtar")
	if err != nil || len(scenarios) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	lines := map[string][]string{}
	for line := range strings.Lines(run(simulator, append([]string{"-behaviour"}, scenarios...)...)) {
		scenario, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		lines[scenario] = append(lines[scenario], rest)
	}
	if len(lines) != len(scenarios) {
		t.Fatalf("%d of %d scenarios were played", len(lines), len(scenarios))
	}
	return lines
}

// TestPlaceholders shows that all scenarios have the same events and the same cards at the same times if every sentence
// of the product is replaced. The stored forms of reasons are a format, and stay.
func TestPlaceholders(t *testing.T) {
	worded := behaviour(t)
	replaced := behaviour(t, "-overlay", writeOverlay(t))
	for scenario, want := range worded {
		got := replaced[scenario]
		if slices.Equal(got, want) {
			continue
		}
		same := 0
		for same < min(len(got), len(want))-1 && got[same] == want[same] {
			same++
		}
		t.Errorf("%s depends on the wording of a message:\nwith sentences:    %s\nwith placeholders: %s", scenario, want[same], got[same])
	}
}
