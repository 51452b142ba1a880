package script

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/test/lab"
	"github.com/rogpeppe/go-internal/txtar"
)

// runText runs a script without a lab. It has two more commands: `ends CODE TEXT`, and `lost`, which
// breaks a guarantee.
func runText(t *testing.T, text string) error {
	t.Helper()
	scriptCommands["ends"] = scriptCommand{args: 2, prints: func(_ *script, args []string) (string, error) {
		if code, _ := strconv.Atoi(args[0]); code != 0 {
			return args[1], exitCode(code)
		}
		return args[1], nil
	}}
	scriptCommands["lost"] = scriptCommand{prints: func(*script, []string) (string, error) { return "", lab.ErrBroken }}
	defer delete(scriptCommands, "ends")
	defer delete(scriptCommands, "lost")
	s := &script{ctx: t.Context(), logf: t.Logf, dir: t.TempDir(), vars: map[string]string{}}
	path := filepath.Join(s.dir, "case.txtar")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return s.runFile(path)
}

// TestScriptLanguage checks above all that each kind of expectation can fail.
func TestScriptLanguage(t *testing.T) {
	const services = `ends 0 '{"list": [{"name": "one", "epoch": 12345678}]}'` + "\n"
	for text, want := range map[string]string{
		"ends 0 'a  b c' => 'a b' !d '=a  b c' !=a ~^a !~^b":                              "",
		"! ends 1 a\n? ends 0 a\n? ends 2 a\nexit 4 ends 4 a\nrefused ends 3 a":           "",
		"ends 0 'in 12 ms'\ncapture n '(\\d+)'\ncheck $n <= 2 + 10\ncheck $n > 9":         "",
		services + "field e list.one.epoch\nfield n list.count\ncheck $e/$n = 12345678/1": "",
		"for n a,b run add\ncheck $all = ab\n-- add --\nset all $all$n":                   "",
		"set n x\nwithin 5s run grow\n-- grow --\nset n ${n}x\ncheck $n = xxx":            "",

		"\nends 1 a":                              "case.txtar:2: ends: exit code 1, expected 0",
		"! ends 0 a":                              "expected a failure",
		"exit 4 ends 1 a":                         "expected 4",
		"refused ends 1 a":                        "expected 3",
		"? lost":                                  lab.ErrBroken.Error(),
		"ends 0 a => b":                           `expected "b"`,
		"! ends 1 a => b":                         `expected "b"`,
		"ends 0 a => !a":                          `expected "!a"`,
		"ends 0 ab => =a":                         `expected "=a"`,
		"ends 0 ab => ~^b":                        `expected "~^b"`,
		"ends 0 a => $unset":                      "a pattern is empty",
		"ends 0 a\nsays b":                        `expected "b"`,
		"ends 0 a\ncapture n (b)":                 "with one group",
		services + "field e list.two.epoch":       "no field list.two.epoch",
		"check 10 <= 9":                           "not true",
		"check a != a":                            "not true",
		"check a > b":                             "invalid syntax",
		"check $unset != a":                       "are its variables set",
		"! sleep 0s":                              "has no exit code",
		"within 1ms ends 0 a => b":                `expected "b"`,
		"during 1s ends 1 a":                      "exit code 1",
		"at-most 1ms sleep 5ms":                   "expected 1ms at most",
		"for n 0,1 run end\n-- end --\nends $n a": "end:1: ends: exit code 1",
		"run nothing":                             "no section nothing",
		"nonsense":                                "unknown command",
		"skip":                                    "can't skip",
	} {
		if err := runText(t, text); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
	// Such a case gets no second run.
	if err := runText(t, "run part\n-- part --\nlost"); !errors.Is(err, lab.ErrBroken) {
		t.Errorf("got %v, want a broken guarantee", err)
	}
}

// TestScriptsUseKnownNames finds misspelled commands, parts and variables without a lab. A variable that
// is not set would be empty, and a pattern with it weaker than it looks.
func TestScriptsUseKnownNames(t *testing.T) {
	var (
		quoted   = regexp.MustCompile(`'[^'\n]*'|(?m:(^| )#.*)`)
		command  = regexp.MustCompile(`(?m)^(?:\[\S+\] )?(?:! )?(\S+)`)
		part     = regexp.MustCompile(`\brun ([a-z]\S*)`)
		setter   = regexp.MustCompile(`(?m)(?:^|\] )(?:set|capture|field|for|vm|deploy) (\w+)|\b(\w+)=`)
		variable = regexp.MustCompile(`\$\{?(\w+)`)
	)
	each := func(re *regexp.Regexp, text string) (found []string) {
		for _, groups := range re.FindAllStringSubmatch(text, -1) {
			found = append(found, strings.Join(groups[1:], ""))
		}
		return found
	}
	scripts := os.DirFS("../../cases")
	paths, _ := fs.Glob(scripts, "scripts/*.txtar")
	inGroups, _ := fs.Glob(scripts, "scripts/*/*.txtar")
	if len(paths) == 0 || len(inGroups) == 0 {
		t.Fatal("no scripts found")
	}
	for _, path := range append(paths, inGroups...) {
		content, _ := fs.ReadFile(scripts, path)
		archive := txtar.Parse(content)
		text, have := quoted.ReplaceAllString(string(archive.Comment), "''"), map[string]bool{}
		add := func(name string, content []byte) {
			have[name] = true
			text += quoted.ReplaceAllString(string(content), "''")
		}
		for _, section := range archive.Files {
			if filepath.Ext(section.Name) != ".sh" {
				add(section.Name, section.Data)
			}
		}
		for i := 0; i < len(each(part, text)); i++ { // a part may run more parts
			if name := each(part, text)[i]; !have[name] {
				content, err := fs.ReadFile(scripts, "scripts/parts/"+name+".txt")
				if err != nil {
					t.Errorf("%s: no part %s", path, name)
				}
				add(name, content)
			}
		}
		for _, name := range each(command, text) {
			if name != "''" && !slices.Contains(commandNames(), name) {
				t.Errorf("%s: no command %s", path, name)
			}
		}
		set := append(each(setter, text), strings.Fields("nodes address document password holder epoch others other last leader third init lock host")...)
		for _, name := range each(variable, text) {
			if !slices.Contains(set, name) {
				t.Errorf("%s: $%s is never set", path, name)
			}
		}
	}
}
