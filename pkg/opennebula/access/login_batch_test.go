package access

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// fakeRunuser gives host kvmN the VM N. A host whose name has a star refuses the login, "big" runs many VMs, and "hangs" waits
// for a file.
const fakeRunuser = `#!/bin/sh
for word in "$@"; do host=$script; script=$word; done
case $host in
kvm*) printf 'keepone-paused\none-%s\n' "${host#kvm}" ;;
big) echo keepone-paused; seq -f 'one-%.0f' 1000 ;;
hangs) until [ -e "$0.continue" ]; do sleep 0.01; done; echo keepone-paused ;;
*) echo "$host: Permission denied" >&2; exit 255 ;;
esac`

func TestManyLoginsShareAHelper(t *testing.T) {
	runuser := filepath.Join(t.TempDir(), "runuser")
	if err := os.WriteFile(runuser, []byte(fakeRunuser), 0o755); err != nil {
		t.Fatal(err)
	}
	var helpers atomic.Int32
	run := func(ctx context.Context, _ core.ServiceName, argv []string, in io.Reader, out io.Writer) error {
		helpers.Add(1)
		shell := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", `exec "$@"`, "sh"}, argv...)...)
		shell.Env = []string{"PATH=" + filepath.Dir(runuser) + ":" + os.Getenv("PATH")}
		shell.Stdin, shell.Stdout, shell.Stderr = in, out, out
		return shell.Run()
	}
	var running, queries sync.WaitGroup
	defer running.Wait()
	d := &Daemon{Server: &requests.Server{Go: func(f func(context.Context)) { running.Go(func() { f(t.Context()) }) }}}
	d.FrontEnds.StreamLowPriority = run
	d.FrontEnds.Run = func(ctx context.Context, service core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
		var out strings.Builder
		if err := run(ctx, service, argv, nil, &out); err != nil {
			return 255, out.String(), nil
		}
		return 0, out.String(), nil
	}
	d.logins.windowBegan, d.logins.inWindow = farFuture, loginBurst

	running.Go(func() { _, _ = d.Domains(t.Context(), "one", "", "hangs") })
	const hosts = 40
	for vm := range hosts {
		queries.Go(func() {
			if domains, err := d.Domains(t.Context(), "one", "", fmt.Sprint("kvm", vm)); err != nil || len(domains) != 1 || !domains.Has(vm) {
				t.Errorf("kvm%d runs %v, %v", vm, domains, err)
			}
		})
	}
	queries.Go(func() {
		if domains, err := d.Domains(t.Context(), "one", "", "big"); err != nil || len(domains) != 1000 {
			t.Errorf("the big host runs %d VMs, %v", len(domains), err)
		}
	})
	queries.Go(func() {
		if _, err := d.Domains(t.Context(), "one", "", "*$(x)"); err == nil || !strings.Contains(err.Error(), "255: *$(x): Permission denied") {
			t.Errorf("a refused login: %v", err)
		}
	})
	queries.Wait()
	if err := os.WriteFile(runuser+".continue", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if helpers.Load() > hosts/2 {
		t.Errorf("%d helpers were started", helpers.Load())
	}
}

var farFuture = time.Date(3000, 1, 1, 0, 0, 0, 0, time.UTC)

func TestFewLoginsRunByThemselves(t *testing.T) {
	var b loginBatcher
	for _, now := range []time.Time{farFuture, farFuture.Add(time.Second)} {
		for count := 1; count <= 2*loginBurst; count++ {
			if login, _ := b.join(now, batchKey{}, "kvm"); (login != nil) != (count > loginBurst) {
				t.Fatalf("login %d is in a batch: %t", count, login != nil)
			}
		}
	}
}
