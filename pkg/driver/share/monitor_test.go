package share

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	nfs       = "61 25 0:52 / /mnt/my\\040one rw,relatime shared:301 - nfs4 nas:/export/one rw,vers=4.2,hard\n"
	automount = "40 25 0:36 / /mnt/my\\040one rw,relatime shared:20 - autofs systemd-1 rw,fd=49,direct\n"
)

var one = core.ShareSpec{Mount: "/mnt/my one", Path: "/one", Source: "nas:/export/one"}

// node has a mount table, and a server that responds as the test says.
type node struct {
	mu      sync.Mutex
	mounts  string
	respond func(context.Context) error
	queries int
}

func (n *node) set(mounts string, respond func(context.Context) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mounts, n.respond = mounts, respond
}

func (n *node) monitor() *Monitor {
	return &Monitor{
		table: func() (Table, error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			all, err := mountinfo.GetMountsFromReader(strings.NewReader(n.mounts), nil)
			return tableFrom(all), err
		},
		query: func(ctx context.Context, _ string) error {
			n.mu.Lock()
			n.queries++
			respond := n.respond
			n.mu.Unlock()
			return respond(ctx)
		},
	}
}

func responds(context.Context) error { return nil }

func hangsUntilKilled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func causeOf(results []Result) Cause {
	if p := results[0].Problem; p != nil {
		return p.Cause
	}
	return ""
}

func TestCheck(t *testing.T) {
	stale := func(context.Context) error { return errors.New("stale file handle") }
	for _, c := range []struct {
		name, mounts string
		respond      func(context.Context) error
		readOnly     bool
		want         Cause
	}{
		{"mounted", nfs, responds, false, ""},
		{"mounted by an automounter", automount + nfs, responds, false, ""},
		{"an empty directory", "", responds, false, NotMounted},
		{"no directory", "", stale, false, NotMounted},
		{"the automounter fails", automount, stale, false, NotMounted},
		{"the automounter hangs", automount, hangsUntilKilled, false, Unresponsive},
		{"another export", strings.Replace(nfs, "/export/one", "/export/two", 1), responds, false, WrongSource},
		{"covered", nfs + "62 61 0:53 / /mnt/my\\040one rw - tmpfs tmpfs rw\n", responds, false, WrongSource},
		{"read-only mount", strings.Replace(nfs, "rw,relatime", "ro,relatime", 1), responds, false, ReadOnly},
		{"read-only file system", strings.Replace(nfs, "rw,vers", "ro,vers", 1), responds, false, ReadOnly},
		{"read-only as configured", strings.ReplaceAll(nfs, "rw,", "ro,"), responds, true, ""},
		{"stale", nfs, stale, false, Failing},
		{"hanging", nfs, hangsUntilKilled, false, Unresponsive},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, spec, began := &node{mounts: c.mounts, respond: c.respond}, one, time.Now()
			spec.ReadOnly = c.readOnly
			got := causeOf(n.monitor().Check(t.Context(), []core.ShareSpec{spec}))
			if got != c.want || time.Since(began) > Timeout {
				t.Errorf("%s: got %q after %s, want %q", c.name, got, time.Since(began), c.want)
			}
		})
	}
}

func TestCheckTriggersAutomounter(t *testing.T) {
	n := &node{}
	n.set(automount, func(context.Context) error {
		n.set(automount+nfs, responds)
		return nil
	})
	if got := n.monitor().Check(t.Context(), []core.ShareSpec{one})[0]; got.Problem != nil || got.Mount.Device != "0:52" {
		t.Errorf("got %+v", got)
	}
}

// TestStatusOfHangingShare: a query that can't be killed delays no caller, and gets no company.
func TestStatusOfHangingShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, serverIsBack := &node{mounts: nfs, respond: responds}, make(chan struct{})
		defer close(serverIsBack)
		m := n.monitor()
		want := func(cause Cause) {
			t.Helper()
			began := time.Now()
			if got := causeOf(m.Status(t.Context(), []core.ShareSpec{one})); got != cause || time.Since(began) > promptTimeout {
				t.Fatalf("got %q after %s, want %q", got, time.Since(began), cause)
			}
		}
		want("")
		n.set(nfs, func(context.Context) error {
			<-serverIsBack
			return nil
		})
		want("") // it may only be busy
		time.Sleep(Timeout)
		for range 100 {
			want(Unresponsive)
			time.Sleep(2 * time.Second)
		}
		synctest.Wait()
		if n.queries != 2 {
			t.Errorf("%d queries, want 2", n.queries)
		}
		n.set(strings.Replace(nfs, "61 25 0:52", "63 25 0:54", 1), responds) // mounted again
		want("")
	})
}

// TestStatusWithoutResponse: a share counts as usable only after its server has responded.
func TestStatusWithoutResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := (&node{mounts: nfs, respond: hangsUntilKilled}).monitor()
		for _, want := range []Cause{Unchecked, Unresponsive, Unresponsive} {
			if got := causeOf(m.Status(t.Context(), []core.ShareSpec{one})); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			time.Sleep(Timeout)
		}
	})
}

func TestCheckWithKernel(t *testing.T) {
	if got := new(Monitor).Check(t.Context(), []core.ShareSpec{{Mount: "/proc", Source: "proc", ReadOnly: true}})[0]; got.Problem != nil {
		t.Errorf("/proc: %v", got.Problem)
	}
	if err := statFileSystem(t.Context(), filepath.Join(t.TempDir(), "missing")); err == nil {
		t.Error("a missing directory responds")
	}
}
