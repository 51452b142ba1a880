//go:build lab

package crm

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestProvisionalStopYieldsToAnAdministrator(t *testing.T) {
	const cib = `<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config/>` +
		`<nodes/><resources><clone id="one-clone"><primitive id="one" class="ocf" provider="pacemaker" type="Dummy"/></clone>` +
		`</resources><constraints/></configuration><status/></cib>`
	targetRole := regexp.MustCompile(`name="target-role" value="(\w+)"`)
	for name, c := range map[string]struct {
		meanwhile string // FILE is the CIB
		then      func(context.Context, string) error
		want      string
	}{
		"withdrawn":                {"true", WithdrawStop, ""},
		"temporary":                {"true", WithdrawStop, ""},
		"confirmed":                {"true", ConfirmStop, "Stopped"},
		"disabled by pcs":          {"pcs -f FILE resource disable one-clone", WithdrawStop, "Stopped"},
		"its primitive disabled":   {"pcs -f FILE resource disable one", WithdrawStop, "Stopped"},
		"disabled by crmsh":        {"crm resource stop one-clone", WithdrawStop, "Stopped"},
		"disabled by crm_resource": {"crm_resource -r one-clone --meta -p target-role -v Stopped", WithdrawStop, "Stopped"},
		"enabled by pcs":           {"pcs -f FILE resource enable one-clone", ConfirmStop, ""},
		"enabled by crm_resource":  {"crm_resource -r one-clone --meta -p target-role -v Started", ConfirmStop, "Started"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "cib.xml")
			argv := strings.Fields(strings.ReplaceAll(c.meanwhile, "FILE", file))
			for _, program := range []string{"crm_resource", argv[0]} {
				if _, err := exec.LookPath(program); err != nil {
					t.Skipf("%s is not installed", program)
				}
			}
			if err := os.WriteFile(file, []byte(cib), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("CIB_file", file)
			role := ProvisionalRole
			if name == "temporary" {
				role = TemporaryRole
			}
			if err := StopProvisionally(t.Context(), "one-clone", role); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			if err := c.then(t.Context(), "one-clone"); err != nil {
				t.Fatal(err)
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var roles []string
			for _, match := range targetRole.FindAllStringSubmatch(string(text), -1) {
				roles = append(roles, match[1])
			}
			if got := strings.Join(roles, " "); got != c.want {
				t.Errorf("the target-role is %q, want %q", got, c.want)
			}
		})
	}
}
