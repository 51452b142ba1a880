package shell

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"pgregory.net/rapid"
)

// hostileWord generates words from a shell's syntax and from any other bytes but NUL. If one were executed,
// it would only print.
func hostileWord() *rapid.Generator[string] {
	syntax := rapid.SampledFrom([]string{
		"'", `"`, `\`, `'\''`, "$", "$HOME", "${x:-y}", "$(echo x)", "`echo x`", "$'", ";", "&", "|", "(", ")", "<", "#", "!",
		"*", "?", "[a-z]", "{a,b}", "~", "=", "-n", "%s", " ", "  ", "\t", "\n", "\r", "\x1b[2J", `\x41`, `\n`, "a", "0", "ä", "\u00a0", "\U000e0001",
	})
	anyByte := rapid.Map(rapid.ByteRange(1, 255), func(b byte) string { return string([]byte{b}) })
	parts := rapid.SliceOfN(rapid.OneOf(syntax, syntax, anyByte), 0, 6)
	return rapid.Map(parts, func(parts []string) string { return strings.Join(parts, "") })
}

func joinWith(quote func(string) string) func(...string) string {
	return func(words ...string) string {
		var quoted []string
		for _, word := range words {
			quoted = append(quoted, quote(word))
		}
		return strings.Join(quoted, " ")
	}
}

func TestShellGetsTheWordsBack(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), nil, 0o600); err != nil { // for a pattern to match
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		shell string
		join  func(...string) string
	}{
		"Join":                  {"sh", Join},
		"QuoteIfNeeded":         {"sh", joinWith(QuoteIfNeeded)},
		"QuoteIfNeeded in bash": {"bash", joinWith(QuoteIfNeeded)},
		"QuoteVisibly":          {"bash", joinWith(QuoteVisibly)},
	} {
		t.Run(name, rapid.MakeCheck(func(t *rapid.T) {
			words := rapid.SliceOfN(hostileWord(), 1, 30).Draw(t, "words")
			line := c.join(words...)
			cmd := exec.Command(c.shell, "-c", `printf '%s\0' `+line)
			cmd.Dir = dir
			cmd.Env = []string{"LC_ALL=C.UTF-8", "HOME=" + dir, "PATH=" + dir}
			out, err := cmd.Output()
			got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
			if err != nil || !slices.Equal(got, words) {
				t.Fatalf("%q gives %q: %v", line, got, err)
			}
		}))
	}
}

func TestQuoteVisiblyHidesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		quoted := QuoteVisibly(hostileWord().Draw(t, "word"))
		if strings.Contains(quoted, "  ") || strings.ContainsFunc(quoted, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Fatalf("%q", quoted)
		}
	})
}

func TestForms(t *testing.T) {
	for _, c := range []struct{ text, always, ifNeeded, visibly string }{
		{"", "''", "''", "''"},
		{"op=a/b.c", "'op=a/b.c'", "op=a/b.c", "op=a/b.c"},
		{"it's", `'it'\''s'`, `'it'\''s'`, `'it'\''s'`},
		{"a\n", "'a\n'", "'a\n'", `$'a\n'`},
		{"a  b", "'a  b'", "'a  b'", `$'a\x20\x20b'`},
	} {
		got := []string{Quote(c.text), QuoteIfNeeded(c.text), QuoteVisibly(c.text)}
		if want := []string{c.always, c.ifNeeded, c.visibly}; !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", c.text, got, want)
		}
	}
}
