package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// safetyCode lists the directories below pkg from which mutants are sampled, with their subdirectories.
var safetyCode = []string{
	"core", "storage/takeover", "storage/rollback", "storage/cephnotify", "history", "whatif", "node", "config", "cluster", "status", "admin",
	"notify", "volume", "pacemaker", "opennebula", "plan", "roll", "power", "install", "web",
}

// parseScope returns the directories of -in from the module's root, and all safety code if there is none.
func parseScope(text string) ([]string, error) {
	names := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(names) == 0 {
		names = safetyCode
	}
	var scope []string
	for _, name := range names {
		name = strings.TrimPrefix(path.Clean(name), "pkg/")
		if !isBelow(name, safetyCode) {
			return nil, fmt.Errorf("%s is not safety code: choose from %s, or their subdirectories", name, strings.Join(safetyCode, ", "))
		}
		scope = append(scope, "pkg/"+name)
	}
	return scope, nil
}

// isBelow reports whether a directory is one of the parents, or inside one.
func isBelow(dir string, parents []string) bool {
	return slices.ContainsFunc(parents, func(parent string) bool { return dir == parent || strings.HasPrefix(dir, parent+"/") })
}

// isTestHelper reports whether a package exists only for tests, as fencetest and fakelun do.
func isTestHelper(dir string) bool {
	name := path.Base(dir)
	return strings.HasSuffix(name, "test") || strings.HasPrefix(name, "fake")
}

// conditionsIn returns all conditions of the product's code in the scope.
func conditionsIn(root string, packages []goPackage, scope []string) ([]condition, error) {
	for _, dir := range scope {
		if !slices.ContainsFunc(packages, func(p goPackage) bool { return isBelow(p.dir, []string{dir}) }) {
			return nil, fmt.Errorf("there is no package in %s", dir)
		}
	}
	var all []condition
	for _, p := range packages {
		if !isBelow(p.dir, scope) || isTestHelper(p.dir) {
			continue
		}
		for _, name := range p.files {
			file := path.Join(p.dir, name)
			text, err := os.ReadFile(filepath.Join(root, file))
			if err != nil {
				return nil, err
			}
			found, err := findConditions(file, string(text))
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
		}
	}
	return all, nil
}

// sample returns mutants for up to size different conditions, in the order of the source. Each
// condition has the same chance, and so have both operations.
//
// The choice is made by a hash of the seed and the condition, not by its position. An edit of other code
// therefore leaves most of a sample as it is, and a seed can be repeated after a fix.
func sample(all []condition, size int, seed uint64) []change {
	type ticket struct {
		index int
		hash  [sha256.Size]byte
	}
	var tickets []ticket
	seen := map[string]int{}
	for i, c := range all {
		key := fmt.Sprintf("%d %q %q %q", seed, c.file, c.function, c.text)
		seen[key]++
		tickets = append(tickets, ticket{index: i, hash: sha256.Sum256(fmt.Append(nil, key, seen[key]))})
	}
	slices.SortFunc(tickets, func(a, b ticket) int { return bytes.Compare(a.hash[:], b.hash[:]) })
	tickets = tickets[:min(size, len(tickets))]
	slices.SortFunc(tickets, func(a, b ticket) int { return a.index - b.index })

	var changes []change
	for _, t := range tickets {
		c := change{condition: all[t.index], operation: negate}
		if t.hash[sha256.Size-1]%2 == 0 {
			c.operation = drop
		}
		changes = append(changes, c)
	}
	return changes
}

// findChanges returns the mutants with the given IDs.
func findChanges(all []condition, ids []string) ([]change, error) {
	byID := map[string]change{}
	for _, c := range all {
		for _, op := range []operation{negate, drop} {
			mutant := change{condition: c, operation: op}
			byID[mutant.id()] = mutant
		}
	}
	var changes []change
	for _, id := range ids {
		mutant, found := byID[id]
		if !found {
			return nil, fmt.Errorf("there is no mutant %s: expected FILE:LINE:COLUMN:negate or :drop, as printed for the present code", id)
		}
		changes = append(changes, mutant)
	}
	return changes, nil
}
