package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestManualInThePackage: the package contains every file of the manual, and the links lead to the same
// files as in the checkout.
func TestManualInThePackage(t *testing.T) {
	const repository = "https://github.com/keepone-ha/keepone/blob/main/"
	files := []struct{ from, text, to, want string }{
		{
			"README.md", `[a](docs/san.md#keys) <img src="docs/images/a.png"> [b](LICENSE) [c](https://example.org) [d](#limits) [e](CHANGELOG.md)`,
			"about.md", `[a](san.md#keys) <img src="images/a.png"> [b](` + repository + `LICENSE) [c](https://example.org) [d](#limits) [e](CHANGELOG.md)`,
		},
		{"CHANGELOG.md", "[a](docs/dev/formats.md)", "CHANGELOG.md", "[a](dev/formats.md)"},
		{"docs/README.md", "[a](san.md) [b](../README.md#limits)", "README.md", "[a](san.md) [b](about.md#limits)"},
		{"docs/san.md", "![a](images/a.png) [b](../CHANGELOG.md)", "san.md", "![a](images/a.png) [b](CHANGELOG.md)"},
		{
			"docs/dev/formats.md", "[a](../README.md) [b](../../CHANGELOG.md) [c](../../pkg/core/doc.go)",
			"dev/formats.md", "[a](../README.md) [b](../CHANGELOG.md) [c](" + repository + "pkg/core/doc.go)",
		},
		{"docs/images/a.png", "](../a)", "images/a.png", "](../a)"},
		{"docs/schema.json", "{}", "schema.json", "{}"},
	}
	checkout, folder := t.TempDir(), t.TempDir()
	for _, file := range files {
		writeFile(t, checkout, file.from, file.text)
	}
	if out, err := exec.Command("deb/docs.sh", checkout, folder).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, file := range files {
		got, err := os.ReadFile(filepath.Join(folder, file.to))
		if err != nil || string(got) != file.want {
			t.Errorf("%s: %v\n got %s\nwant %s", file.to, err, got, file.want)
		}
	}
}

func TestPagesThatReleasesHaveNamedLeadToTheirText(t *testing.T) {
	folder := t.TempDir()
	if out, err := exec.Command("deb/docs.sh", "..", folder).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	pages, err := filepath.Glob(filepath.Join(folder, "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages {
		if _, err := os.Stat(page); err != nil {
			t.Error(err)
		}
	}
	for page, sections := range map[string][]string{
		"adoption.md":        {"Import an LXC container"},
		"ceph.md":            {"Ceph maintenance"},
		"fencing.md":         {"Watchdog"},
		"luns.md":            {"Plain or thin", "Target requirements", "When keepone refuses a LUN"},
		"monitoring.md":      {"KeeponeServiceDown"},
		"nodes.md":           {"Add a link", "Certificates"},
		"troubleshooting.md": {"Quorum lost permanently"},
		"volumes.md":         {"Repair the file system"},
	} {
		text, err := os.ReadFile(filepath.Join(folder, page))
		for _, section := range sections {
			if !strings.Contains(string(text), "## "+section+"\n") {
				t.Errorf("%s has no section %q: %v", page, section, err)
			}
		}
	}
}
