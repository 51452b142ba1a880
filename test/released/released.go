// Package released lists the releases, and compares what programs rely on with the first two:
// commands, flags, fields, metrics and parameters. Each list has the lines that the code of these
// commits wrote, sorted by bytes.
package released

import (
	"encoding/xml"
	"os"
	"slices"
	"strings"
	"testing"
)

// Want fails the test for each line of the file that is missing in what the code offers today. More
// is allowed.
func Want(t *testing.T, file string, offers []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	const fewest = 3 // an empty list would hide everything
	if len(lines) < fewest {
		t.Fatalf("%s has %d lines", file, len(lines))
	}
	for _, line := range lines {
		if !slices.Contains(offers, line) {
			t.Errorf("released, and missing in this version: %s", line)
		}
	}
}

// Metadata lists the parameters and actions in an agent's metadata: "rbd parameter run_dir: string".
func Metadata(t *testing.T, agent string, text []byte) []string {
	t.Helper()
	var data struct {
		Parameters []struct {
			Name    string `xml:"name,attr"`
			Content struct {
				Type string `xml:"type,attr"`
			} `xml:"content"`
		} `xml:"parameters>parameter"`
		Actions []struct {
			Name string `xml:"name,attr"`
		} `xml:"actions>action"`
	}
	if err := xml.Unmarshal(text, &data); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, parameter := range data.Parameters {
		lines = append(lines, agent+" parameter "+parameter.Name+": "+parameter.Content.Type)
	}
	for _, action := range data.Actions {
		lines = append(lines, agent+" action "+action.Name)
	}
	return lines
}
