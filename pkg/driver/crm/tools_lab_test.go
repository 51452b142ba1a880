//go:build lab

package crm

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestRealTools changes a CIB in a file with Pacemaker's own tools. Repeated calls must give the
// documented result, although exit codes differ between Pacemaker 2.1 and 3.0.
func TestRealTools(t *testing.T) {
	if _, err := exec.LookPath("crm_resource"); err != nil {
		t.Skip("crm_resource is not installed: apt-get install pacemaker-cli-utils")
	}
	const cib = `<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config/>` +
		`<nodes><node id="1" uname="n1.example.org"/><node id="2" uname="n2"/></nodes><resources>` +
		`<primitive id="one" class="ocf" provider="pacemaker" type="Dummy"/>` +
		`<clone id="two-clone"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>` +
		`<primitive id="two" class="ocf" provider="pacemaker" type="Stateful"/></clone>` +
		`</resources><constraints/></configuration><status/></cib>`
	file := filepath.Join(t.TempDir(), "cib.xml")
	if err := os.WriteFile(file, []byte(cib), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("CIB_file", file)
	promoted := Role{Resource: "two-clone", Promoted: true}
	for _, step := range []struct {
		what string
		do   func(context.Context) error
		err  error
		has  string // in the CIB afterwards; with a leading !: not in it
	}{
		{"start what was never stopped", func(ctx context.Context) error { return Start(ctx, "one") }, nil, "!target-role"},
		{"start a clone that was never stopped", func(ctx context.Context) error { return Start(ctx, "two-clone") }, nil, "!target-role"},
		{"stop", func(ctx context.Context) error { return Stop(ctx, "one") }, nil, `name="target-role" value="Stopped"`},
		{"stop again", func(ctx context.Context) error { return Stop(ctx, "one") }, nil, `name="target-role" value="Stopped"`},
		{"start", func(ctx context.Context) error { return Start(ctx, "one") }, nil, "!target-role"},
		{"start a resource that is not there", func(ctx context.Context) error { return Start(ctx, "three") }, ErrUnknown, ""},
		{"stop a resource that is not there", func(ctx context.Context) error { return Stop(ctx, "three") }, ErrUnknown, ""},
		{"clear nothing", func(ctx context.Context) error { return Clear(ctx, promoted, "n2") }, nil, "!rsc_location"},
		{"move", func(ctx context.Context) error { return Move(ctx, Role{Resource: "one"}, "n2", time.Hour) }, nil, `cli-prefer-one`},
		{"clear", func(ctx context.Context) error { return Clear(ctx, Role{Resource: "one"}, "n2") }, nil, "!rsc_location"},
		{"a node that is not there", func(ctx context.Context) error { return Move(ctx, Role{Resource: "one"}, "n9", 0) }, ErrUnknown, ""},
		{"standby", func(ctx context.Context) error { return Standby(ctx, "n2", true) }, nil, `name="standby" value="on"`},
		{"standby of a node that is not there", func(ctx context.Context) error { return Standby(ctx, "n9", true) }, ErrUnknown, ""},
		{"maintenance", func(ctx context.Context) error { return MaintenanceMode(ctx, true) }, nil, `name="maintenance-mode" value="true"`},
	} {
		err := step.do(t.Context())
		if !errors.Is(err, step.err) {
			t.Errorf("%s: %v, expected %v", step.what, err, step.err)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if part, absent := strings.CutPrefix(step.has, "!"); strings.Contains(string(text), part) == absent && part != "" {
			t.Errorf("%s: the CIB has %q: %v\n%s", step.what, part, !absent, text)
		}
	}
}
