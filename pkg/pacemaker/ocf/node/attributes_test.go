package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestUpdater checks the arguments of attrd_updater, and how its failure is reported.
func TestUpdater(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	script := "#!/bin/sh\nprintf '%s\\n' \"$*\" >>" + dir + "/log\n[ \"$2\" != bad ] || { echo 'no attrd'; exit 3; }\n"
	if err := os.WriteFile(filepath.Join(dir, "attrd_updater"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	n := Node{Attributes: updater{}}
	for _, score := range []Score{7, NoScore} {
		if err := n.SetScore(t.Context(), "vol", score); err != nil {
			t.Error(err)
		}
	}
	if err := n.Attributes.Delete(t.Context(), core.ElectionAttribute("one")); err != nil {
		t.Error(err)
	}
	if err := n.Attributes.Set(t.Context(), "bad", "1"); err == nil || !strings.Contains(err.Error(), "attrd_updater: exit status 3: no attrd") {
		t.Error(err)
	}
	log, err := os.ReadFile(filepath.Join(dir, "log"))
	if want := "-n master-vol -U 7\n-n master-vol -D\n-n keepone-one -D\n-n bad -U 1\n"; err != nil || string(log) != want {
		t.Errorf("%q %v", log, err)
	}
}

func TestAttributesOfOtherNodes(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	const script = `#!/bin/sh
echo 'name="keepone-one" host="n1" value="100"'
[ -n "$OCF_RESKEY_CRM_meta_on_node" ] && exit # as Pacemaker 2.1.5
echo 'name="keepone-one" host="n2" value="0"'
echo 'name="keepone-one" host="n3" value="50"'
`
	if err := os.WriteFile(filepath.Join(dir, "attrd_updater"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	for self, want := range map[string]string{"n1": "0 50", "n1.example.org": "", "": ""} {
		t.Setenv(ownNodeVariable, self)
		values, err := updater{}.OfOthers(t.Context(), "keepone-one")
		if got := strings.Join(values, " "); got != want || (err != nil) != (want == "") {
			t.Errorf("on %q: %q, %v", self, got, err)
		}
	}
}
