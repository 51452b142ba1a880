package roll

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/planned"
)

func TestACommandRunsOnce(t *testing.T) {
	dir := t.TempDir()
	m := Runner{runs: filepath.Join(dir, "runs"), data: dir, rebootMark: filepath.Join(dir, "reboot")}
	run := func(name string, limit time.Duration, command ...string) (r *planned.Result) {
		for end := time.Now().Add(time.Minute); r == nil && time.Now().Before(end); time.Sleep(time.Millisecond) {
			r = m.Run(t.Context(), name, command, limit)
		}
		if r == nil {
			t.Fatalf("%s has not ended", name)
		}
		return r
	}
	const word = `$HOME "it's"; *`
	r := run("a", time.Minute, "sh", "-c", `printf %s "$1" >>"$0"`, m.rebootMark, word)
	if text, _ := os.ReadFile(m.rebootMark); *r != (planned.Result{RebootRequired: true}) || string(text) != word {
		t.Errorf("%+v, and it has written %q", r, text)
	}
	for want, r := range map[string]*planned.Result{
		"ended with 7: last.": run("b", time.Minute, "sh", "-c", "echo first; echo last >&2; exit 7"),
		"ended with 127":      run("c", time.Minute, "no-such-program"),
		"not ended within 1s": run("d", time.Second, "sleep", "100"),
	} {
		if !strings.Contains(r.Failure, want) {
			t.Errorf("%q does not have %q", r.Failure, want)
		}
	}
}
