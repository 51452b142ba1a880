package terminal

import (
	"strings"
	"testing"
)

func TestFormatDuration(t *testing.T) {
	for seconds, want := range map[float64]string{-0.002: "0.0 s", 0.44: "0.4 s", 12: "12 s", 300: "5 min", 10800: "3 h", 200000: "2 d"} {
		if got := Duration(seconds); got != want {
			t.Errorf("%g: %q, want %q", seconds, got, want)
		}
	}
}

func TestNames(t *testing.T) {
	for names, want := range map[string]string{
		"": "", "n1": "n1", "n10 n2": "n2 and n10", "b a10 a9 a09": "a9, a09, a10 and b", "n15 n3 n1 n12 n2": "n1, n2, n3 and 2 more",
		"kvm2.b kvm2.a kvm": "kvm, kvm2.a and kvm2.b",
	} {
		if got := Names(strings.Fields(names), "and"); got != want {
			t.Errorf("%s: %q, want %q", names, got, want)
		}
	}
}

func TestLimitOfLines(t *testing.T) {
	for lines, want := range map[int]string{0: "1\n2\n3\n4\n", 4: "1\n2\n3\n4\n", 3: "1\n2\n… and 2 more lines: --all shows them.\n"} {
		p := Printer{Style: Style{Lines: lines}}
		for i := range 4 {
			p.Line("%d", i+1)
		}
		var b strings.Builder
		if err := p.Print(&b); err != nil || b.String() != want {
			t.Errorf("%d lines: %q, %v", lines, b.String(), err)
		}
	}
}

func TestSentenceKeepsTheNameOfTheProduct(t *testing.T) {
	for text, want := range map[string]string{"check it": "Check it.", "keepone waits": "keepone waits."} {
		if got := Sentence(text); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
