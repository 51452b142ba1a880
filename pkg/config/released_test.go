package config

import (
	"os"
	"reflect"
	"strings"
	"testing"
)

// TestReleasedKeys keeps the keys of the releases a25cc87 and 092d305. The second one reads all four
// files without an error. Each line with a key must still have an effect, so that none is accepted and
// ignored.
func TestReleasedKeys(t *testing.T) {
	cluster := func(text string) (any, error) { return Parse(text, Options{FormerDefaults: true}) }
	for file, parse := range map[string]func(string) (any, error){
		"cluster.toml": cluster, "pacemaker.toml": cluster, "second.toml": cluster,
		"node.toml": func(text string) (any, error) {
			node, err := ParseNode(text, "node.toml")
			return node, err
		},
	} {
		t.Run(file, func(t *testing.T) {
			text, err := os.ReadFile("testdata/released/" + file)
			if err != nil {
				t.Fatal(err)
			}
			whole, err := parse(string(text))
			if err != nil {
				t.Fatal(err)
			}
			lines := strings.SplitAfter(string(text), "\n")
			for i, line := range lines {
				if !strings.Contains(line, " = ") {
					continue
				}
				without := strings.Join(lines[:i], "") + strings.Join(lines[i+1:], "")
				if less, err := parse(without); err == nil && reflect.DeepEqual(less, whole) && !isDefault(line) {
					t.Errorf("line %d has no effect: %s", i+1, line)
				}
			}
		})
	}
}

// isDefault reports whether the line sets the only value that its key can have.
func isDefault(line string) bool { return strings.HasPrefix(line, "mode = ") }
