package lab

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// stableReleases have suites for updates and for security fixes. A mirror of Debian's testing
// release need not have them.
var stableReleases = []string{"bookworm", "trixie"}

// aptSources returns the machine's apt sources, changed to another release.
func aptSources(name string) (string, error) {
	own := codename()
	for _, path := range []string{"/etc/apt/sources.list.d/debian.sources", "/etc/apt/sources.list"} {
		text, err := os.ReadFile(path)
		if err != nil || own == "" || !strings.Contains(string(text), own) {
			continue
		}
		if name == own {
			return string(text), nil
		}
		setting, err := run(context.Background(), 10*time.Second, "apt-config", "shell", "CHECK", "Acquire::Check-Valid-Until/b")
		if err != nil {
			return "", err
		}
		change := sourcesChange{from: own, to: name, acceptExpired: strings.TrimSpace(setting) == "CHECK='false'"}
		if strings.HasSuffix(path, ".sources") {
			return change.stanzas(string(text)), nil
		}
		return change.lines(string(text)), nil
	}
	return "", fmt.Errorf("%w: no Debian release or no apt sources found in /etc", ErrUnsupported)
}

// sourcesChange converts apt sources from one release to another.
type sourcesChange struct {
	from, to string
	// acceptExpired is true if the machine's apt accepts expired indexes, as a snapshot of the archive
	// requires. mmdebstrap does not read the machine's settings, so the sources must say it.
	acceptExpired bool
}

// suite returns the other release's suite, or "" if it has none.
func (c sourcesChange) suite(suite string) string {
	if suite != c.from && !slices.Contains(stableReleases, c.to) {
		return ""
	}
	return strings.ReplaceAll(suite, c.from, c.to)
}

// stanzas converts a .sources file.
func (c sourcesChange) stanzas(text string) string {
	var kept []string
	for stanza := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		var lines, suites []string
		for line := range strings.SplitSeq(stanza, "\n") {
			if old, ok := strings.CutPrefix(line, "Suites:"); ok {
				for suite := range strings.FieldsSeq(old) {
					if suite = c.suite(suite); suite != "" {
						suites = append(suites, suite)
					}
				}
				line = "Suites: " + strings.Join(suites, " ")
			}
			lines = append(lines, line)
		}
		if c.acceptExpired && !strings.Contains(stanza, "Check-Valid-Until:") {
			lines = append(lines, "Check-Valid-Until: no")
		}
		if len(suites) > 0 {
			kept = append(kept, strings.Join(lines, "\n")+"\n")
		}
	}
	return strings.Join(kept, "\n")
}

// lines converts a .list file, whose lines are: TYPE [OPTIONS] URI SUITE COMPONENTS.
func (c sourcesChange) lines(text string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), "deb ")
		if !ok {
			continue
		}
		var options []string
		if inside, ok := strings.CutPrefix(strings.TrimSpace(rest), "["); ok {
			inside, rest, _ = strings.Cut(inside, "]")
			options = strings.Fields(inside)
		}
		words := strings.Fields(rest)
		if len(words) < 2 || c.suite(words[1]) == "" {
			continue
		}
		words[1] = c.suite(words[1])
		if c.acceptExpired && !slices.Contains(options, "check-valid-until=no") {
			options = append(options, "check-valid-until=no")
		}
		if len(options) > 0 {
			words = slices.Insert(words, 0, "["+strings.Join(options, " ")+"]")
		}
		fmt.Fprintln(&kept, "deb", strings.Join(words, " "))
	}
	return kept.String()
}
