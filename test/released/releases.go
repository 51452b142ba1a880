package released

import (
	_ "embed" // releases.txt
	"fmt"
	"slices"
	"strconv"
	"strings"
)

//go:embed releases.txt
var list string

// Release is a line of releases.txt.
type Release struct {
	Name       string
	Commit     string
	Level      int
	Introduced string // its new formats; empty if it has none
}

// All returns the releases, oldest first.
func All() []Release {
	all, err := parse(list)
	if err != nil {
		panic(err) // the file is embedded
	}
	return all
}

func parse(text string) ([]Release, error) {
	var all []Release
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 3 {
			return nil, fmt.Errorf("releases.txt:%d: expected a name, a commit and a level", i+1)
		}
		level, err := strconv.Atoi(fields[2])
		if err != nil {
			return nil, fmt.Errorf("releases.txt:%d: read level: %w", i+1, err)
		}
		all = append(all, Release{Name: fields[0], Commit: fields[1], Level: level, Introduced: strings.Join(fields[3:], " ")})
	}
	return all, nil
}

// Levels returns the level of each release once, lowest first.
func Levels() []int {
	var levels []int
	for _, r := range All() {
		levels = append(levels, r.Level)
	}
	return slices.Compact(levels)
}
