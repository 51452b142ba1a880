package daemon

import (
	"encoding/json"
	"os"
	"testing"
)

// TestFirstPublished reads a file of the first release. docs/dev/formats.md explains how a format may
// change.
func TestFirstPublished(t *testing.T) {
	text, err := os.ReadFile("testdata/format1/published.json")
	if err != nil {
		t.Fatal(err)
	}
	var p published
	if err := json.Unmarshal(text, &p); err != nil || !p.Elections || len(p.Promotions) != 1 || p.Promotions["one"] != "master-one" {
		t.Errorf("%v, %+v", err, p)
	}
}
