package helper

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// TestMain is the fake helper too: helpers run the daemon's own binary, here the test binary.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "helper" {
		switch os.Args[2] {
		case "blocklist":
			fakeControl()
		case "script":
			runScript()
		case "activate":
			var plan Plan
			if json.NewDecoder(os.Stdin).Decode(&plan) == nil {
				_ = json.NewEncoder(os.Stdout).Encode(Progress{Step: StepLease, Address: plan.Cgroup})
			}
		}
		return
	}
	if len(os.Args) == 2 && os.Args[1] == "upgraded" {
		upgraded()
		return
	}
	os.Exit(m.Run())
}

// upgraded replaces the daemon's binary by another version. The version is in the answer.
func upgraded() {
	path, err := os.Executable()
	if err == nil {
		err = errors.Join(os.WriteFile(path+".new", []byte("#!/bin/sh\n"), 0o700), os.Rename(path+".new", path))
	}
	if err != nil {
		fmt.Println(err)
		return
	}
	c := NewControl(Helpers{Binary: Self, Log: os.Stderr}, storage.Ceph{})
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	answer, err := c.Do(ctx, asks("fine"))
	if err != nil {
		fmt.Println(err)
		return
	}
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", answer.Image.Size)) // the fake reports its process ID as the size
	fmt.Print(strings.ReplaceAll(string(line), "\x00", " "))
}

// TestHelperAfterUpgrade: a daemon uses helpers of its own version, also after the package was
// upgraded.
func TestHelperAfterUpgrade(t *testing.T) {
	program, err := os.ReadFile(Self)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "keeponed")
	if err := os.WriteFile(path, program, 0o700); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(path, "upgraded").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "keeponed helper blocklist ") {
		t.Errorf("%v: %s", err, out)
	}
}

// fakeControl answers by the image's name.
func fakeControl() {
	lines := bufio.NewScanner(os.Stdin)
	var out sync.Mutex
	for lines.Scan() {
		var r Request
		if json.Unmarshal(lines.Bytes(), &r) != nil {
			return
		}
		answer := Response{ID: r.ID, Image: &storage.Image{Size: uint64(os.Getpid())}}
		switch r.Inspect.Volume.Image {
		case "hangs":
			continue
		case "dies":
			return
		case "stays": // hangs in the kernel: its output stays open after it was killed
			left := exec.Command("sleep", "5")
			left.Stdout = os.Stdout
			_ = left.Start()
			continue
		case "babbles":
			fmt.Println("what?")
			continue
		case "fails":
			answer = Response{ID: r.ID, Failure: &fault.Failure{Code: fault.CodeImageMissing, Message: "no such image"}}
		}
		out.Lock()
		_ = json.NewEncoder(os.Stdout).Encode(answer)
		out.Unlock()
	}
}

func asks(image string) Request {
	var r Request
	r.Inspect = &Inspect{}
	r.Inspect.Volume.Image = image
	return r
}

func TestControl(t *testing.T) {
	c := NewControl(Helpers{Binary: os.Args[0], Log: os.Stderr}, storage.Ceph{})
	defer c.Close()
	ask := func(image string, bound time.Duration) (Response, error) {
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		defer cancel()
		return c.Do(ctx, asks(image))
	}
	const long = 20 * time.Second
	first, err := ask("fine", long)
	if err != nil {
		t.Fatal(err)
	}
	var failure *fault.Failure
	if _, err := ask("fails", long); !errors.As(err, &failure) || failure.Code != fault.CodeImageMissing || errors.Is(err, ErrControl) {
		t.Errorf("a failure came as %v", err)
	}
	if again, err := ask("fine", long); err != nil || again.Image.Size != first.Image.Size {
		t.Errorf("not the same process after a failure: %v", err)
	}
	// In all these cases the outcome is unknown, the call ends in time, and the next call has a new
	// process.
	last := first.Image.Size
	for _, image := range []string{"dies", "babbles", "hangs"} {
		bound := long
		if image == "hangs" {
			bound = 50 * time.Millisecond
		}
		if _, err := ask(image, bound); !errors.Is(err, ErrControl) {
			t.Errorf("%s: %v", image, err)
		}
		now, err := ask("fine", long)
		if err != nil || now.Image.Size == last {
			t.Fatalf("after %s: %v", image, err)
		}
		last = now.Image.Size
	}
}

// TestControlAddsToNothingThatHangs: while killed helpers have not ended, timeouts do not start new
// ones without limit.
func TestControlAddsToNothingThatHangs(t *testing.T) {
	c := NewControl(Helpers{Binary: os.Args[0], Log: os.Stderr}, storage.Ceph{})
	defer c.Close()
	ask := func(image string, bound time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		defer cancel()
		_, err := c.Do(ctx, asks(image))
		return err
	}
	for range maxKilled {
		if err := ask("stays", 500*time.Millisecond); !errors.Is(err, ErrControl) || strings.Contains(err.Error(), "earlier") {
			t.Fatal(err)
		}
	}
	if err := ask("fine", time.Minute); !errors.Is(err, ErrControl) || !strings.Contains(err.Error(), "earlier") {
		t.Errorf("beside %d that hang: %v", maxKilled, err)
	}
	for until := time.Now().Add(time.Minute); ask("fine", time.Minute) != nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatal("not started again once they are gone")
		}
	}
}

func TestControlTakesManyAtOnce(t *testing.T) {
	c := NewControl(Helpers{Binary: os.Args[0], Log: os.Stderr}, storage.Ceph{})
	defer c.Close()
	var work sync.WaitGroup
	for range 32 {
		work.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if _, err := c.Do(ctx, asks("fine")); err != nil {
				t.Error(err)
			}
		})
	}
	work.Wait()
}

func TestNoHelper(t *testing.T) {
	c := NewControl(Helpers{Binary: "/nonexistent"}, storage.Ceph{})
	if _, err := c.Do(t.Context(), asks("fine")); err == nil {
		t.Error("no helper, no error")
	}
	c.Close()
}

// TestScope: the helper gets its plan only in the cgroup that a containment searches, and none if
// the cgroup is unknown.
func TestScope(t *testing.T) {
	type answer struct {
		path string
		err  error
	}
	for want, scope := range map[string]*answer{
		"/own": nil, "/own ": {}, "/scope": {path: "/scope"}, "": {err: errors.New("no answer")},
	} {
		var pid int
		h := Helpers{Log: os.Stderr}
		if scope != nil {
			h.Scope = func(_ context.Context, _ core.ServiceName, p int) (string, error) {
				pid = p
				return scope.path, scope.err
			}
		}
		a, err := h.begin(t.Context(), exec.Command(os.Args[0], "helper", "activate"), Plan{Cgroup: "/own"}, func() {})
		if want == "" {
			if err == nil {
				t.Error("the helper continues in an unknown cgroup")
			}
			for end := time.Now().Add(20 * time.Second); unix.Kill(pid, 0) == nil; time.Sleep(time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("it waits for its plan, somewhere")
				}
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if p := <-a.Progress(); p.Address != strings.TrimSpace(want) {
			t.Errorf("%q: it is contained in %q", want, p.Address)
		}
		for range a.Progress() {
			continue
		}
	}
}
