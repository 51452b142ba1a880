package config

import (
	"strings"
	"testing"
)

// TestOneProblemPerMistake: each mistake in a file is one problem, with its line and what to write
// instead.
func TestOneProblemPerMistake(t *testing.T) {
	swap := func(old, changed string) string {
		t.Helper()
		text := strings.Replace(goodDocument(t), old, changed, 1)
		if text == goodDocument(t) {
			t.Fatalf("the document has no %q", old)
		}
		return text
	}
	const cache = "[service.volume.cache]\nvolume_group = \"ssd\"\nsize = \"20 GB\"\n[service.network]"
	for name, c := range map[string]struct{ text, want string }{
		"an empty file":       {"", "c.toml:1: the file is empty"},
		"a mark and no text":  {"\ufeff\r\n", "c.toml:1: the file is empty"},
		"a copy of Markdown":  {"```toml\n" + goodDocument(t), "c.toml:1:1: not valid TOML: this line was copied from a Markdown document: delete it"},
		"a size with a blank": {swap("[service.network]", cache), `service.volume.cache.size: "20 GB" is not a size: write 20G`},
	} {
		_, err := Parse(c.text, Options{File: "c.toml", UserInput: true})
		if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v\nwant %s", name, err, c.want)
		}
	}
}
