package libvirt

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// fakeVirsh has VM 2 with a TPM, lacks VM 3, and refuses to stop VM 4. VM 1 stops only after VM 5 has got its request.
const fakeVirsh = `#!/bin/sh
shift 3
case "$*" in
"dumpxml one-2") echo "<domain><tpm model='tpm-crb'></tpm></domain>" ;;
"dumpxml one-3") printf "error: failed to get\ndomain\n" >&2; exit 1 ;;
dumpxml*) echo "<domain/>" ;;
*one-4) echo "error: domain is not running" >&2; exit 1 ;;
*one-1) until grep -qs one-5 "$0.log"; do sleep 0.01; done; echo "$*" >>"$0.log" ;;
*) echo "$*" >>"$0.log" ;;
esac
`

func TestStopRunsForAllVMsAtOnce(t *testing.T) {
	remote := Remote(func(ctx context.Context, script string) ([]byte, error) {
		return program.Output(ctx, "sh", "-c", script)
	})
	for command, request := range map[string]func() (Results, error){
		"shutdown": func() (Results, error) { return ShutDown(t.Context(), Here, []int{1, 2, 3, 4, 5}) },
		"destroy":  func() (Results, error) { return Destroy(t.Context(), remote, []int{1, 2, 3, 4, 5}) },
	} {
		program := filepath.Join(t.TempDir(), "virsh")
		if err := os.WriteFile(program, []byte(fakeVirsh), 0o700); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", filepath.Dir(program)+":"+os.Getenv("PATH"))
		results, err := request()
		want := Results{
			1: {Outcome: Accepted}, 2: {Outcome: HasTPM}, 3: {Failed, "error: failed to get domain"},
			4: {Failed, "error: domain is not running"}, 5: {Outcome: Accepted},
		}
		if err != nil || !maps.Equal(results, want) {
			t.Errorf("%s: %v, %v", command, results, err)
		}
		if log, _ := os.ReadFile(program + ".log"); string(log) != strings.ReplaceAll("X one-5\nX one-1\n", "X", command) {
			t.Errorf("virsh got %q", log)
		}
	}
}

func TestVMWithoutAKnownOutcomeHasFailed(t *testing.T) {
	results := parseResults("Welcome to kvm1\none-1 acc\none-2 failed\none-9 accepted\n", []int{1, 2, 3})
	failed := Result{Failed, "virsh has not responded"}
	if want := (Results{1: failed, 2: failed, 3: failed}); !maps.Equal(results, want) {
		t.Errorf("%v", results)
	}
}
