package main

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

// baselineTimeout bounds the tests of one package without a mutant. It is the default of go test.
const baselineTimeout = 10 * time.Minute

// baseline is what the tests of a package did while all mutants were off.
type baseline struct {
	took     time.Duration
	affected map[int]bool // by the numbers of the mutants that would have changed the value of a condition
}

// timeout returns the time that the tests get with a mutant. It allows for a busy machine, because a
// timeout counts as a kill.
func (b baseline) timeout() time.Duration { return 30*time.Second + 4*b.took }

// trial tests a sample of mutants. All of them are in one overlay, so each package is compiled once, when
// the first mutant needs its tests.
type trial struct {
	*bench
	packages  []goPackage
	changes   []change
	baselines map[string]func() (baseline, error) // by directory
}

// tryChanges returns the outcome of each mutant. It stops if a test fails without a mutant.
func (b *bench) tryChanges(ctx context.Context, packages []goPackage, changes []change) ([]outcome, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &trial{bench: b, packages: packages, changes: changes, baselines: map[string]func() (baseline, error){}}
	if err := t.writeOverlay(); err != nil {
		return nil, err
	}
	b.rapid = map[string]bool{}
	for _, p := range packages {
		b.rapid[p.dir] = p.usesRapid
		t.baselines[p.dir] = sync.OnceValues(func() (baseline, error) { return t.runBaseline(ctx, p.dir) })
	}
	outcomes := make([]outcome, len(changes))
	_ = b.each(len(changes), func(i int) (err error) { // the first error is the cause of ctx
		outcomes[i], err = t.try(ctx, i+1, changes[i])
		if err != nil {
			cancel(err)
		}
		return err
	})
	return outcomes, context.Cause(ctx)
}

func (t *trial) writeOverlay() error {
	files := map[string]string{}
	mutated := map[string]bool{}
	for _, c := range t.changes {
		if files[c.file] != "" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(t.root, c.file))
		if err != nil {
			return err
		}
		files[c.file] = instrument(c.file, string(text), t.changes)
		mutated[path.Dir(c.file)] = true
	}
	for _, p := range t.packages {
		if mutated[p.dir] {
			files[path.Join(p.dir, "zz_mutant.go")] = switches(p.name, len(t.changes))
		}
	}
	var err error
	t.blended, err = t.overlay("sample", files)
	return err
}

// runBaseline compiles the tests of a package, and runs them with all mutants off.
func (t *trial) runBaseline(ctx context.Context, dir string) (baseline, error) {
	binary := t.binary(dir)
	if err := t.compile(ctx, binary, dir, t.blended); err != nil {
		return baseline{}, err
	}
	began := time.Now()
	out, err := t.test(ctx, binary, killer{dir: dir}, 0, baselineTimeout)
	if err != nil && ctx.Err() == nil {
		// One test that fails on a busy machine must not waste the whole run.
		t.say("warning: %s %s failed without a mutant and runs again; distrust its kills", dir, failed(out))
		began = time.Now()
		out, err = t.test(ctx, binary, killer{dir: dir}, 0, baselineTimeout)
	}
	if err != nil {
		return baseline{}, fmt.Errorf("tests fail without a mutant in %s:\n%s", dir, out)
	}
	result := baseline{took: time.Since(began), affected: map[int]bool{}}
	for number := 1; number <= len(t.changes); number++ {
		if _, err := os.Stat(binary + effectSuffix + strconv.Itoa(number)); err == nil {
			result.affected[number] = true
		}
	}
	if len(result.affected) == 0 {
		return result, os.Remove(binary) // a hundred of them take gigabytes
	}
	return result, nil
}

// try runs tests with one mutant switched on, until one fails. It leaves out the packages in whose tests the
// mutant would change no value.
func (t *trial) try(ctx context.Context, number int, c change) (outcome, error) {
	o := outcome{ID: c.id(), Guarantee: "-", Change: c.String()}
	tried := 0
	for _, dir := range testsFor(path.Dir(c.file), t.packages) {
		base, err := t.baselines[dir]()
		if err != nil {
			return o, err
		}
		if !base.affected[number] {
			continue
		}
		tried++
		out, err := t.test(ctx, t.binary(dir), killer{dir: dir}, number, base.timeout())
		if ctx.Err() != nil {
			return o, context.Cause(ctx)
		}
		if err != nil {
			o.KilledBy = dir + " " + failed(out)
			t.say("killed   %s by %s", o.ID, o.KilledBy)
			return o, nil
		}
	}
	if tried == 0 {
		t.say("survived %s: no test gets to a state in which it makes a difference", o.ID)
	} else {
		t.say("survived %s: it makes a difference in the tests of %d packages, and none fails", o.ID, tried)
	}
	return o, nil
}
