package terminal

import (
	"fmt"
	"strings"
	"testing"
)

func TestPrintable(t *testing.T) {
	for text, want := range map[string]string{
		"Übertragung → 3 µs\n\tnächste Zeile": "Übertragung → 3 µs\n\tnächste Zeile",
		"\x1b[2Jgone":                        "�[2Jgone",
		"\u009b2Jgone":                       "�2Jgone",
		"\u202egnorw":                        "�gnorw",
		"bell\a, back\b\r, nul\x00, del\x7f": "bell�, back��, nul�, del�",
		"half a character \xc3":              "half a character �",
	} {
		if got := Printable(text); got != want {
			t.Errorf("%q is shown as %q, want %q", text, got, want)
		}
		var out strings.Builder
		if n, err := fmt.Fprint(Writer(&out), text); n != len(text) || err != nil || out.String() != want {
			t.Errorf("%q is written as %q, %d, %v", text, out.String(), n, err)
		}
	}
}
