package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// goPackage is a package of the module.
type goPackage struct {
	dir       string // from the module's root
	name      string
	files     []string        // without tests
	testsUse  map[string]bool // the directories of all packages in its test binary; nil without tests
	usesRapid bool
}

// listPackages returns the packages that match the patterns, sorted by their directories.
func (b *bench) listPackages(ctx context.Context, patterns []string) ([]goPackage, error) {
	out, err := b.gotool(ctx, append([]string{"list", "-test", "-json=ImportPath,Name,ForTest,GoFiles,Deps,Module"}, patterns...)...)
	if err != nil {
		return nil, err
	}
	var packages []goPackage
	testDeps := map[string]map[string]bool{}
	for decoder := json.NewDecoder(strings.NewReader(out)); decoder.More(); {
		var listed struct {
			ImportPath, Name, ForTest string
			GoFiles, Deps             []string
			Module                    struct{ Path string }
		}
		if err := decoder.Decode(&listed); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		prefix := listed.Module.Path + "/"
		dir, isBinary := strings.CutSuffix(strings.TrimPrefix(listed.ImportPath, prefix), ".test")
		switch {
		case isBinary:
			testDeps[dir] = map[string]bool{}
			for _, dep := range listed.Deps {
				dep, _, _ = strings.Cut(dep, " ") // a package that is compiled for this test is "PATH [TEST]"
				testDeps[dir][strings.TrimPrefix(dep, prefix)] = true
			}
		case listed.ForTest == "":
			packages = append(packages, goPackage{dir: dir, name: listed.Name, files: listed.GoFiles})
		}
	}
	for i, p := range packages {
		packages[i].testsUse = testDeps[p.dir]
		packages[i].usesRapid = testDeps[p.dir]["pgregory.net/rapid"]
	}
	slices.SortFunc(packages, func(a, b goPackage) int { return cmp.Compare(a.dir, b.dir) })
	return packages, nil
}

// wholeClusters are the packages with the slowest tests, in the order in which they are tried.
var wholeClusters = []string{"test/scenario", "test/sim"}

// testsFor returns the packages whose tests contain the code of a directory, in the order in which they
// are tried: its own, those of the same feature or layer, all others, and the simulations.
func testsFor(dir string, packages []goPackage) []string {
	var dirs []string
	for _, p := range packages {
		if p.testsUse[dir] {
			dirs = append(dirs, p.dir)
		}
	}
	topic, _, _ := strings.Cut(strings.TrimPrefix(dir, "pkg/"), "/")
	rank := func(candidate string) int {
		switch {
		case candidate == dir:
			return 0
		case isBelow(candidate, []string{"pkg/" + topic}):
			return 1
		case slices.Contains(wholeClusters, candidate):
			return 3 + slices.Index(wholeClusters, candidate)
		}
		return 2
	}
	slices.SortStableFunc(dirs, func(a, b string) int { return rank(a) - rank(b) })
	return dirs
}
