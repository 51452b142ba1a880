package lab

import "testing"

func TestSourcesOfAnotherRelease(t *testing.T) {
	const (
		stanzas = "Types: deb\nURIs: http://a/debian\nSuites: bookworm bookworm-updates\n\nTypes: deb\nURIs: http://a/security\nSuites: bookworm-security\n"
		lines   = "# bookworm\ndeb [arch=amd64] http://a/debian bookworm main\ndeb-src http://a/debian bookworm main\ndeb http://a/security bookworm-security main\n"
	)
	for _, c := range []struct {
		change         sourcesChange
		stanzas, lines string
	}{
		{
			sourcesChange{from: "bookworm", to: "trixie"},
			"Types: deb\nURIs: http://a/debian\nSuites: trixie trixie-updates\n\nTypes: deb\nURIs: http://a/security\nSuites: trixie-security\n",
			"deb [arch=amd64] http://a/debian trixie main\ndeb http://a/security trixie-security main\n",
		},
		{
			sourcesChange{from: "bookworm", to: "forky", acceptExpired: true},
			"Types: deb\nURIs: http://a/debian\nSuites: forky\nCheck-Valid-Until: no\n",
			"deb [arch=amd64 check-valid-until=no] http://a/debian forky main\n",
		},
	} {
		if got := c.change.stanzas(stanzas); got != c.stanzas {
			t.Errorf("%s:\n%s", c.change.to, got)
		}
		if got := c.change.lines(lines); got != c.lines {
			t.Errorf("%s:\n%s", c.change.to, got)
		}
	}
}
