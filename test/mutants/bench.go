package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// outcome is the result for one mutant. KilledBy has the package and test; it is empty if the
// mutant survived.
type outcome struct {
	ID        string `json:"id"`
	Guarantee string `json:"guarantee"`
	KilledBy  string `json:"killed_by"`
	Change    string `json:"change,omitempty"` // of a sampled mutant
}

// bench compiles mutants and runs their tests.
type bench struct {
	root  string
	dir   string // for overlays and test binaries
	limit time.Duration
	slots chan struct{}
	rapid map[string]bool // packages whose tests use rapid

	blended string // overlay with as many mutants as possible, all switched off

	mu   sync.Mutex
	took map[string]time.Duration // by package and test, without mutants
	out  io.Writer
}

func (b *bench) say(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, _ = fmt.Fprintf(b.out, format+"\n", args...)
}

// all runs every mutant. It stops if a test fails without a mutant, because it would count as a
// kill.
func (b *bench) all(ctx context.Context, mutants []mutant) ([]outcome, error) {
	if err := b.findRapid(ctx, mutants); err != nil {
		return nil, err
	}
	blended, err := b.blend(mutants)
	if err != nil {
		return nil, err
	}
	if err := b.sound(ctx, mutants); err != nil {
		return nil, err
	}
	outcomes := make([]outcome, len(mutants))
	return outcomes, b.each(len(mutants), func(i int) (err error) {
		if blended[i] {
			if outcomes[i], err = b.switchOn(ctx, i+1, mutants[i]); err != nil || outcomes[i].KilledBy != "" {
				return err
			}
		}
		// finds mutants that the switch hides, for example because a test clears its environment
		outcomes[i], err = b.kill(ctx, mutants[i])
		return err
	})
}

// blend writes the overlay with as many mutants as possible, and returns which ones it has.
func (b *bench) blend(mutants []mutant) ([]bool, error) {
	all := &blend{root: b.root, files: map[string]*source{}}
	blended := make([]bool, len(mutants))
	for i, m := range mutants {
		changed, err := m.mutate(b.root)
		if err != nil {
			return nil, err
		}
		if blended[i], err = all.add(i+1, m.id, changed); err != nil {
			return nil, err
		}
	}
	overlay, err := b.overlay("blend", all.result())
	b.blended = overlay
	return blended, err
}

// each calls f for 0 to n-1, in parallel up to the number of slots.
func (b *bench) each(n int, f func(int) error) error {
	errs := make([]error, n)
	var work sync.WaitGroup
	for i := range n {
		b.slots <- struct{}{}
		work.Go(func() {
			defer func() { <-b.slots }()
			errs[i] = f(i)
		})
	}
	work.Wait()
	return errors.Join(errs...)
}

// findRapid finds the packages whose tests accept rapid's flags.
func (b *bench) findRapid(ctx context.Context, mutants []mutant) error {
	args := []string{"list", "-f", `{{.Dir}} {{join .TestImports " "}} {{join .XTestImports " "}}`}
	for _, dir := range packages(mutants) {
		args = append(args, "./"+dir)
	}
	out, err := b.gotool(ctx, args...)
	if err != nil {
		return err
	}
	b.rapid = map[string]bool{}
	root, err := filepath.Abs(b.root)
	if err != nil {
		return err
	}
	for _, line := range strings.Split(out, "\n") {
		if fields := strings.Fields(line); slices.Contains(fields, "pgregory.net/rapid") {
			b.rapid[strings.TrimPrefix(fields[0], root+"/")] = true
		}
	}
	return nil
}

func packages(mutants []mutant) []string {
	set := map[string]bool{}
	for _, m := range mutants {
		for _, k := range m.killers {
			set[k.dir] = true
		}
	}
	return slices.Sorted(maps.Keys(set))
}

// sound compiles the tests of all packages with every mutant in them. It returns an error unless
// all listed tests exist and pass while the mutants are off. It also measures how long they take.
func (b *bench) sound(ctx context.Context, mutants []mutant) error {
	dirs := packages(mutants)
	b.took = map[string]time.Duration{}
	return b.each(len(dirs), func(i int) error {
		var names []string
		for _, m := range mutants {
			for _, k := range m.killers {
				if k.dir == dirs[i] {
					names = append(names, k.tests...)
				}
			}
		}
		slices.Sort(names)
		k := killer{dirs[i], slices.Compact(names)}
		if err := b.compile(ctx, b.binary(k.dir), k.dir, b.blended); err != nil {
			return err
		}
		out, err := b.test(ctx, b.binary(k.dir), k, 0, b.limit, "-test.v")
		if err != nil {
			return fmt.Errorf("tests fail without a mutant in %s:\n%s", k.dir, out)
		}
		for _, name := range k.tests {
			passed := regexp.MustCompile(`--- PASS: ` + regexp.QuoteMeta(name) + ` \((\S+)\)`).FindStringSubmatch(out)
			if passed == nil {
				return fmt.Errorf("%s has no test %s, or it is skipped", k.dir, name)
			}
			took, _ := time.ParseDuration(passed[1])
			b.mu.Lock()
			b.took[k.dir+" "+name] = took
			b.mu.Unlock()
		}
		return nil
	})
}

// binary returns the path of a package's test binary with every mutant.
func (b *bench) binary(dir string) string {
	return filepath.Join(b.dir, "blend-"+strings.ReplaceAll(dir, "/", "-")+".test")
}

// patience returns the time limit for the killer's tests. It is far above their normal duration,
// but fast tests do not get a whole minute.
func (b *bench) patience(k killer) time.Duration {
	sum := time.Duration(0)
	for _, name := range k.tests {
		sum += b.took[k.dir+" "+name]
	}
	return min(b.limit, 10*time.Second+20*sum)
}

// switchOn runs the listed tests one after the other, with one mutant switched on.
func (b *bench) switchOn(ctx context.Context, number int, m mutant) (outcome, error) {
	o := outcome{ID: m.id, Guarantee: m.guarantee}
	began := time.Now()
	for _, k := range m.killers {
		for _, name := range k.tests {
			one := killer{k.dir, []string{name}}
			if out, err := b.test(ctx, b.binary(k.dir), one, number, b.patience(one)); err != nil {
				o.KilledBy = k.dir + " " + failed(out)
				b.say("killed   %-28s %s by %s, %.1f s", m.id, m.guarantee, o.KilledBy, time.Since(began).Seconds())
				return o, ctx.Err()
			}
		}
	}
	return o, ctx.Err()
}

// kill compiles one mutant separately and runs the listed tests. If they pass, it runs all tests of
// their packages.
func (b *bench) kill(ctx context.Context, m mutant) (outcome, error) {
	o := outcome{ID: m.id, Guarantee: m.guarantee}
	changed, err := m.mutate(b.root)
	if err != nil {
		return o, err
	}
	overlay, err := b.overlay(m.id, changed)
	if err != nil {
		return o, err
	}
	began := time.Now()
	binary := func(i int) string { return filepath.Join(b.dir, fmt.Sprintf("%s-%d.test", m.id, i)) }
	for i, k := range m.killers {
		defer func() { _ = os.Remove(binary(i)) }()
		if err := b.compile(ctx, binary(i), k.dir, overlay); err != nil {
			return o, fmt.Errorf("mutant %s does not compile: %w", m.id, err)
		}
		if out, err := b.test(ctx, binary(i), k, 0, b.patience(k)); err != nil {
			o.KilledBy = k.dir + " " + failed(out)
			b.say("killed   %-28s %s by %s, %.1f s, compiled separately", m.id, m.guarantee, o.KilledBy, time.Since(began).Seconds())
			return o, ctx.Err()
		}
	}
	for i, k := range m.killers {
		out, err := b.test(ctx, binary(i), killer{dir: k.dir}, 0, b.limit)
		// A whole package can exceed the timeout on a busy machine, also without a mutant.
		if err != nil && failed(out) != timedOut {
			o.KilledBy = k.dir + " " + failed(out)
			b.say("killed   %-28s %s by %s, which is not listed", m.id, m.guarantee, o.KilledBy)
			return o, ctx.Err()
		}
	}
	b.say("SURVIVED %-28s %s: %s", m.id, m.guarantee, m.why)
	return o, ctx.Err()
}

// compile builds the tests of a package with an overlay.
func (b *bench) compile(ctx context.Context, binary, dir, overlay string) error {
	_, err := b.gotool(ctx, "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", binary, "-overlay", overlay, "./"+dir)
	return err
}

// overlay writes the changed files, and the list of them for the go command.
func (b *bench) overlay(name string, changed map[string]string) (string, error) {
	replace := map[string]string{}
	for file, text := range changed {
		path, err := filepath.Abs(filepath.Join(b.root, file))
		if err != nil {
			return "", err
		}
		instead := filepath.Join(b.dir, name+"-"+strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(instead, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[path] = instead
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(b.dir, name+".json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}

func (b *bench) gotool(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = b.root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	var out, problems bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &problems
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, problems.String())
	}
	return out.String(), nil
}

// test runs the killer's tests, or all tests of the package if it lists none. They run in the
// package's directory with a fixed seed. A test that hangs fails after the limit.
func (b *bench) test(ctx context.Context, binary string, k killer, number int, limit time.Duration, flags ...string) (string, error) {
	const end = 10 * time.Second // after the tests' own time limit
	ctx, cancel := context.WithTimeout(ctx, limit+end)
	defer cancel()
	args := append([]string{"-test.run", k.pattern(), "-test.failfast", "-test.timeout", limit.String()}, flags...)
	if b.rapid[k.dir] {
		args = append(args, "-rapid.seed=1", "-rapid.nofailfile", "-rapid.shrinktime=0")
	}
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = filepath.Join(b.root, k.dir)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", switchVar, number))
	cmd.WaitDelay = time.Second // a child of a test may keep the output open
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return err.Error(), err
	}
	// The call fails only if the tests have exited already.
	_ = unix.Prlimit(cmd.Process.Pid, unix.RLIMIT_DATA, &unix.Rlimit{Cur: memoryLimit, Max: memoryLimit}, nil)
	err := cmd.Wait()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // the tests have passed
	}
	return out.String(), err
}

// memoryLimit stops a mutant that allocates in an endless loop. It would exhaust the machine's memory
// before its timeout.
const memoryLimit = 6 << 30

// timedOut replaces the name of the failed test after a timeout.
const timedOut = "deadline"

var failLine = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)

// failed returns the name of the first test that failed, with its first failed subtest. It returns
// another word if a test hung or crashed.
func failed(out string) string {
	hits := failLine.FindAllStringSubmatch(out, -1)
	name := ""
	for _, hit := range hits {
		if name == "" || strings.HasPrefix(hit[1], name+"/") {
			name = hit[1]
		}
	}
	switch {
	case name != "":
		return name
	case strings.Contains(out, "test timed out"):
		return timedOut
	}
	return "crash"
}
