//go:build lab

package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestPCSMakesTheSame runs the commands on an empty CIB. The result must not differ from the setup.
func TestPCSMakesTheSame(t *testing.T) {
	if _, err := exec.LookPath("pcs"); err != nil {
		t.Skip("pcs is not installed: apt-get install pcs")
	}
	for _, name := range []string{"per-node", "two-ones"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, dir := setups()[name], t.TempDir()
			runPCS(t, s, dir)
			expectSame(t, s, dir)
		})
	}
}

func runPCS(t *testing.T, s Setup, dir string) {
	t.Helper()
	writeEmptyCIB(t, dir)
	for line := range strings.Lines(s.PCS()) {
		if !strings.HasPrefix(line, "pcs -f ") {
			continue
		}
		line = strings.TrimSpace(line)
		if strings.Contains(line, " create ") { // keepone's agents need not be installed here
			line += " --force"
		}
		cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", line, err, out)
		}
	}
}

func TestCRMShMakesTheSame(t *testing.T) {
	if _, err := exec.LookPath("crm"); err != nil {
		t.Skip("crmsh is not installed: apt-get install crmsh")
	}
	for _, name := range []string{"per-node", "two-ones"} {
		s, dir := setups()[name], t.TempDir()
		writeEmptyCIB(t, dir)
		cmd := exec.CommandContext(t.Context(), "crm", "--force", "--file", "-") // keepone's agents need not be installed here
		cmd.Env = append(os.Environ(), "CIB_file="+filepath.Join(dir, cibFile))
		cmd.Stdin = strings.NewReader(s.CRMSh())
		out, err := cmd.CombinedOutput()
		t.Logf("%s: %v\n%s", name, err, out)
		expectSame(t, s, dir)
	}
}

func expectSame(t *testing.T, s Setup, dir string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, cibFile))
	if err != nil {
		t.Fatal(err)
	}
	cib, err := ParseCIB(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range s.Differs(cib) {
		t.Error(d)
	}
}

func writeEmptyCIB(t *testing.T, dir string) {
	t.Helper()
	empty := `<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config/>` +
		`<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/><node id="3" uname="n3"/></nodes><resources/><constraints/></configuration><status/></cib>`
	if err := os.WriteFile(filepath.Join(dir, cibFile), []byte(empty), 0o600); err != nil {
		t.Fatal(err)
	}
}
