package main

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// comparison compares the public packages of a checkout with those of one of its commits.
type comparison struct {
	checkout string
	commit   string
	cephTag  string            // empty: without cgo
	variable map[string]string // see variableConstants
}

// incompatibleChanges returns a sorted line for each change that can break a program.
func (c comparison) incompatibleChanges() ([]string, error) {
	before, err := c.loadBaseline()
	if err != nil {
		return nil, fmt.Errorf("load commit %s: %w", c.commit, err)
	}
	after, err := c.load(c.checkout, fromBuildCache)
	if err != nil {
		return nil, fmt.Errorf("load checkout: %w", err)
	}
	var lines []string
	for _, change := range apidiff.Changes(merge(before), merge(after)).Changes {
		if change.Compatible {
			continue
		}
		line := strings.ReplaceAll(change.Message, publicPrefix, "pkg/")
		name, _, isNewValue := strings.Cut(line, ": value changed from ")
		if isNewValue && c.variable[name] != "" {
			continue
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines, nil
}
