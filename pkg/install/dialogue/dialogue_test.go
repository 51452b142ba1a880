package dialogue

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
)

func TestAnswersFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "answers.toml")
	if err := os.WriteFile(path, []byte("\xef\xbb\xbfname = \"n1\"\r\nlinks = [\"10.0.0.1\", \"10.1.0.1\"]\r\nfirewall = true\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &console.Console{In: strings.NewReader(""), Out: &bytes.Buffer{}, Err: &bytes.Buffer{}}
	known := []string{"name", "links", "firewall", "bridge", "bmc-user"}
	a, err := New(c, path, known)
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{"name": "n1", "links": "10.0.0.1,10.1.0.1", "bridge": "br0"} {
		got, err := a.Text(t.Context(), Question{Key: key, Text: key, Proposal: "br0"})
		if err != nil || got != want {
			t.Errorf("%s: %q, %v; want %q", key, got, err, want)
		}
	}
	if _, err := a.Text(t.Context(), Question{Key: "bridge", Text: "The bridge"}); err == nil || !strings.Contains(err.Error(), "Set bridge in the file of --answers") {
		t.Errorf("without a proposal: %v", err)
	}
	for key, want := range map[string]bool{"firewall": true, "bmc-user": false} {
		if got, err := a.Agree(t.Context(), key, key); err != nil || got != want {
			t.Errorf("%s: %t, %v; want %t", key, got, err, want)
		}
	}
	if _, err := New(c, path, known[1:]); err == nil || !strings.Contains(err.Error(), `unknown answer "name"`) {
		t.Errorf("an unknown key: %v", err)
	}
}

// TestEnterMeansNo: Enter accepts what keepone proposes to change, and not what may do harm.
func TestEnterMeansNo(t *testing.T) {
	var proposed, doubtful bool
	ask := func(con *console.Console) (err error) {
		a := &Answers{Console: con, Asks: true}
		if proposed, err = a.Agree(t.Context(), "a", "Create it?"); err == nil {
			doubtful, err = a.Doubt(t.Context(), "b", "Replace it?")
		}
		return err
	}
	screen, err := consoletest.Converse(t, ask, map[string]string{"Create it?": "", "Replace it?": ""})
	if err != nil || !proposed || doubtful || !strings.Contains(screen, "Replace it? (yes or no) [no]: ") {
		t.Errorf("%t, %t, %v\n%s", proposed, doubtful, err, screen)
	}
}
