package operator

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
)

// editorScript stands for an operator who first misspells a key, and corrects it when the editor opens again.
const editorScript = `cat >/run/editor <<'END'
if grep -q '^prefers' "$1"; then
	sed -i 's/^prefers/prefer/' "$1"
else
	sed -i '/^\[\[service\]\]/a prefers = ["n2"]' "$1"
fi
END`

// editConfiguration changes the document of a running cluster with `keepone config edit`. The sealed passwords must
// still work afterwards.
func editConfiguration(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	if _, err := harness.Sh(ctx, n, editorScript); err != nil {
		return err
	}
	answer := func(_, newest string) string {
		if strings.Contains(newest, "Apply these changes") {
			return "yes"
		}
		return "edit"
	}
	screen, code, err := harness.RunInTerminal(ctx, n, "TMPDIR=/run EDITOR='sh /run/editor' "+c.Program()+" config edit", answer)
	c.Logf("%s: keepone config edit → %s", n.Name, screen)
	if err != nil || code != 0 {
		return errors.Join(err, fmt.Errorf("keepone config edit exited with %d: %s", code, screen))
	}
	if err := harness.Contains("config edit", screen, []string{"prefers", "Edit the file again", "Done: the cluster document is version"}); err != nil {
		return err
	}
	if left, err := harness.Sh(ctx, n, "find /run -maxdepth 1 -name 'keepone-edit-*'"); err != nil || strings.TrimSpace(left) != "" {
		return errors.Join(err, fmt.Errorf("the copy of the document was not removed: %s", left))
	}
	other := c.Node(3)
	if err := c.AwaitSaid(ctx, harness.TakeoverBound, other, []string{"config", "show", "--document"}, `prefer = ["n2"]`); err != nil {
		return err
	}
	return c.Says(ctx, other, []string{"fence", "check"}, "Every node that may run a service can be fenced.")
}
