// Package script runs the cases that are testscript files. test/cases/scripts/README.md describes their commands.
package script

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
	"github.com/rogpeppe/go-internal/testscript"
)

// Cases returns the cases of all scripts in the folder scripts of a file system.
func Cases(scripts fs.FS) []lab.Case {
	var all []lab.Case
	err := fs.WalkDir(scripts, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".txtar" {
			return err
		}
		cases, err := casesOfFile(scripts, path)
		all = append(all, cases...)
		return err
	})
	if err != nil {
		panic(err) // the files are embedded
	}
	return all
}

// scriptLab is the lab that a script asks for in its line `lab`.
type scriptLab struct {
	nodes                   int
	noCeph, spread, clients bool
	takes                   time.Duration
	volumeSize              string

	pacemaker string // a style, or "both"; empty: keepone is the manager
	shared    bool
}

// parseLab reads the line `lab` of a script. Without one the script gets three nodes and Ceph.
func parseLab(text string) (k scriptLab, err error) {
	_, line, _ := strings.Cut("\n"+text, "\nlab ")
	line, _, _ = strings.Cut(line, "\n")
	flags := map[string]*bool{"no-ceph": &k.noCeph, "ceph-on-nodes": &k.spread, "clients": &k.clients, "shared": &k.shared}
	for option := range strings.FieldsSeq(line) {
		switch name, value, _ := strings.Cut(option, "="); {
		case flags[option] != nil:
			*flags[option] = true
		case name == "nodes":
			k.nodes, err = strconv.Atoi(value)
		case name == "takes":
			k.takes, err = time.ParseDuration(value)
		case name == "volume":
			k.volumeSize = value
		case name == "pacemaker" && slices.Contains([]string{pcmk.StyleOne, pcmk.StylePromotable, "both"}, value):
			k.pacemaker = value
		default:
			err = errors.New("unknown")
		}
		if err != nil {
			return k, fmt.Errorf("option %s of lab: %w", option, err)
		}
	}
	return k, nil
}

// casesOfFile returns the case of a script, or one for each of Pacemaker's styles.
func casesOfFile(scripts fs.FS, path string) ([]lab.Case, error) {
	text, err := fs.ReadFile(scripts, path)
	if err != nil {
		return nil, err
	}
	k, err := parseLab(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	name := strings.TrimSuffix(strings.TrimPrefix(path, "scripts/"), ".txtar")
	if k.pacemaker != "both" {
		return []lab.Case{k.scriptCase(scripts, name, path)}, nil
	}
	var cases []lab.Case
	for _, k.pacemaker = range pcmk.Styles {
		cases = append(cases, k.scriptCase(scripts, name+"-"+k.pacemaker, path))
	}
	return cases, nil
}

func (k scriptLab) scriptCase(scripts fs.FS, name, path string) lab.Case {
	c := lab.Case{Name: name, Nodes: k.nodes, NoCeph: k.noCeph, CephSpread: k.spread, Limit: harness.CaseLimit, Takes: k.takes, Needs: harness.Needs}
	if k.pacemaker != "" {
		c.Limit, c.Needs = pcmk.CaseLimit, pcmk.Needs
	} else {
		c.LogWriters = !k.spread && !k.noCeph // several OSDs have no common order of their answers
	}
	if k.shared {
		c.Group = pcmk.Rows[k.pacemaker]
	}
	c.Limit = max(c.Limit, 3*k.takes)
	c.Run = func(ctx context.Context, t *lab.T) error {
		err := runScript(ctx, t, k, scripts, path)
		if c.LogWriters {
			err = errors.Join(err, harness.OneWriter(t.Lab))
		}
		return err
	}
	return c
}

// script is a script while it runs.
type script struct {
	ctx  context.Context // ends with the script
	logf func(format string, args ...any)
	dir  string // has the files of scripts/, and testscript's work folders
	lab  scriptLab

	vars    map[string]string
	running []*testscript.TestScript // the script, and the parts that it is in
	failure error                    // of the last command
	output  string                   // of the last program

	scriptCluster
}

// runScript runs one of the embedded scripts in a lab.
func runScript(ctx context.Context, t *lab.T, k scriptLab, scripts fs.FS, path string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dir, err := os.MkdirTemp(t.Work, "script-")
	if err == nil {
		err = os.CopyFS(dir, scripts)
	}
	if err != nil {
		return fmt.Errorf("copy the scripts: %w", err)
	}
	s := &script{ctx: ctx, logf: t.Logf, dir: dir, lab: k, vars: map[string]string{}}
	if err := s.plan(t); err != nil {
		return err
	}
	err = s.runFile(filepath.Join(dir, path))
	return errors.Join(err, s.end(), os.RemoveAll(dir))
}

// runFile runs a script or a part with testscript. The error has the file and the line.
func (s *script) runFile(path string) error {
	work, err := os.MkdirTemp(s.dir, "work-")
	if err != nil {
		return fmt.Errorf("make work folder: %w", err)
	}
	depth := len(s.running)
	defer func() { s.running = s.running[:depth] }()
	commands := map[string]func(*testscript.TestScript, bool, []string){}
	for _, name := range commandNames() {
		commands[name] = func(ts *testscript.TestScript, negated bool, args []string) {
			s.running = append(s.running[:depth], ts)
			words := append([]string{name}, args...)
			if negated {
				words = append([]string{"!"}, words...)
			}
			if s.failure = s.do(words); s.failure != nil {
				ts.Fatalf("%s", name)
			}
		}
	}
	var t scriptT
	testscript.RunT(&t, testscript.Params{
		Files: []string{path}, WorkdirRoot: work, Cmds: commands, Condition: s.condition,
		Setup: func(env *testscript.Env) error {
			s.failure = nil
			for name, value := range s.vars {
				env.Setenv(name, value)
			}
			return nil
		},
	})
	if !t.failed {
		return nil
	}
	_, place, _ := strings.Cut(t.log, "FAIL: ")
	place = strings.TrimSpace(strings.TrimPrefix(place, filepath.Dir(path)+"/"))
	if s.failure == nil { // testscript itself refused the line
		return errors.New(place)
	}
	return fmt.Errorf("%s: %w", place, s.failure)
}

// set sets a variable. A script and its parts have the same variables.
func (s *script) set(name, value string) {
	s.vars[name] = value
	for _, ts := range s.running {
		ts.Setenv(name, value)
	}
}

// file returns the path of a section of the running script, or of a file in scripts/parts.
func (s *script) file(name string) (string, error) {
	for _, ts := range slices.Backward(s.running) {
		if path := ts.MkAbs(name); harness.Exists(path) {
			return path, nil
		}
	}
	if path := filepath.Join(s.dir, "scripts", "parts", name+".txt"); harness.Exists(path) {
		return path, nil
	}
	return "", fmt.Errorf("the script has no section %s, and scripts/parts has no %[1]s.txt", name)
}

// scriptT takes the place of testing.T: a case runs in the lab's namespaces, outside of the test's
// process.
type scriptT struct {
	failed bool
	log    string
}

// scriptEnded is the panic with which scriptT ends a script.
type scriptEnded struct{}

func (t *scriptT) Run(_ string, run func(testscript.T)) {
	defer func() {
		if r := recover(); r != nil && r != (scriptEnded{}) {
			panic(r)
		}
	}()
	run(t)
}

func (t *scriptT) FailNow() { t.failed = true; panic(scriptEnded{}) }

func (t *scriptT) Fatal(args ...any) { t.Log("FAIL: " + fmt.Sprint(args...)); t.FailNow() }

func (t *scriptT) Skip(...any) { t.Fatal("a script can't skip its case") }

func (t *scriptT) Log(args ...any) { t.log += fmt.Sprint(args...) }

func (t *scriptT) Parallel() {}

func (t *scriptT) Verbose() bool { return false }
