package progress

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"testing"
)

// shell runs commands in a directory, without the user's configuration of git.
func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

const commit = "git add -A; git -c user.name=test -c user.email=test@example.org commit -q --allow-empty -m test"

// newLog returns the log of a new checkout with one commit.
func newLog(t *testing.T) Log {
	t.Helper()
	root := t.TempDir()
	shell(t, root, "git init -q; echo /build/ >.gitignore; echo one >a.go; echo two >b.sh; echo text >README.md; ln -s a.go link; "+commit)
	return Log{Root: root, Code: fingerprint(t, root)}
}

func fingerprint(t *testing.T, root string) string {
	t.Helper()
	code, err := Fingerprint(root)
	if err != nil {
		t.Fatal(err)
	}
	return code
}

func TestFingerprintFollowsTheCode(t *testing.T) {
	for _, test := range []struct {
		edit    string
		changes bool
	}{
		{"echo more >>a.go", true},
		{"echo new >z.txtar", true},
		{"rm a.go", true},
		{"mv a.go c.go", true},
		{"chmod +x b.sh", true},
		{"ln -sf b.sh link", true},
		{"touch a.go", false},
		{"echo more >>README.md; mkdir docs; echo new >docs/new.md", false},
		{"mkdir build; echo program >build/keepone", false},
	} {
		t.Run(test.edit, func(t *testing.T) {
			log := newLog(t)
			shell(t, log.Root, test.edit)
			edited := fingerprint(t, log.Root)
			if changed := edited != log.Code; changed != test.changes {
				t.Errorf("the fingerprint changed: %t, expected %t", changed, test.changes)
			}
			shell(t, log.Root, commit)
			if fingerprint(t, log.Root) != edited {
				t.Error("the commit changed the fingerprint")
			}
		})
	}
}

func expectEntries(t *testing.T, log Log, want map[string]Entry) {
	t.Helper()
	got, err := log.Read()
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, expected %v", got, err, want)
	}
}

func TestResultsBelongToOneStateOfTheCode(t *testing.T) {
	log := newLog(t)
	expectEntries(t, log, nil)
	if err := errors.Join(log.Record("a", Failed, 9), log.Record("b", Skipped, 0), log.Record("a", Passed, 1.5)); err != nil {
		t.Fatal(err)
	}
	recorded := map[string]Entry{"a": {Passed, 2, 1.5}, "b": {Skipped, 1, 0}}
	expectEntries(t, log, recorded)

	shell(t, log.Root, "echo more >>a.go")
	if err := log.Record("c", Passed, 1); !errors.Is(err, ErrCodeChanged) {
		t.Errorf("recording after an edit returned %v", err)
	}
	expectEntries(t, Log{Root: log.Root, Code: fingerprint(t, log.Root)}, nil)

	shell(t, log.Root, "git checkout a.go")
	expectEntries(t, Log{Root: log.Root, Code: fingerprint(t, log.Root)}, recorded)
}

func TestIncompleteLineIsNoResult(t *testing.T) {
	log := newLog(t)
	shell(t, log.Root, `mkdir -p build/progress; printf 'passed a 2.0s\npassed vm/lun' >build/progress/`+log.Code)
	expectEntries(t, log, map[string]Entry{"a": {Passed, 1, 2}})
}
