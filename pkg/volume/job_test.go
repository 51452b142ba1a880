package volume

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// TestMain makes the test program a helper process too.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "helper" {
		fakeVolume()
		return
	}
	time.Local = time.UTC // of the files in testdata
	os.Exit(m.Run())
}

func fakeVolume() {
	var job Job
	in := json.NewDecoder(os.Stdin)
	if in.Decode(&job) != nil {
		return
	}
	_ = json.NewEncoder(os.Stdout).Encode(JobProgress{Step: "begun"})
	switch job.Volume.Spec.Image {
	case "goes on":
		signal.Ignore(unix.SIGPIPE)          // like the real helper
		_, _ = os.ReadFile(job.Volume.Mount) // a pipe, open until the test has left
		_ = json.NewEncoder(os.Stdout).Encode(JobProgress{Step: "no reader"})
		_ = os.WriteFile(job.Volume.Mount+".done", nil, 0o600)
	case "is filled":
		_ = json.NewEncoder(os.Stdout).Encode(JobProgress{Mount: "/somewhere"})
		_, _ = io.Copy(io.Discard, os.Stdin)
		_ = os.WriteFile(job.Volume.Mount, nil, 0o600)
	case "fails":
		_ = json.NewEncoder(os.Stdout).Encode(JobProgress{Failure: &fault.Failure{Code: fault.CodeImageExists, Message: "it is there"}})
	case "is checked":
		_ = json.NewEncoder(os.Stdout).Encode(JobProgress{Checked: true})
		if in.Decode(&JobGo{}) == nil {
			_ = json.NewEncoder(os.Stdout).Encode(JobProgress{Done: true})
		}
	case "fine":
		_ = json.NewEncoder(os.Stdout).Encode(JobProgress{Done: true})
	}
}

func TestVolume(t *testing.T) {
	h := helper.Helpers{Binary: os.Args[0], Log: os.Stderr}
	isFailure := func(err error) bool { var f *fault.Failure; return errors.As(err, &f) }
	isUnknown := func(err error) bool { return errors.Is(err, helper.ErrControl) }
	isNil := func(err error) bool { return err == nil }
	for image, want := range map[string]func(error) bool{
		"fine": isNil, "fails": isFailure, "ends without a word": isUnknown,
	} {
		t.Run(image, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			var job Job
			job.Volume.Spec.Image = image
			if err := RunJob(ctx, h, job, func(JobProgress) {}); !want(err) {
				t.Errorf("%v", err)
			}
		})
	}
}

func TestJobChangesNothingWithoutItsRecord(t *testing.T) {
	for _, recorded := range []error{nil, errors.New("no quorum")} {
		job := Job{BeforeChange: func(context.Context) error { return recorded }}
		job.Volume.Spec.Image = "is checked"
		isDone := false
		err := RunJob(t.Context(), helper.Helpers{Binary: os.Args[0], Log: os.Stderr}, job, func(p JobProgress) { isDone = p.Done })
		if !errors.Is(err, recorded) || isDone != (recorded == nil) {
			t.Errorf("the record returned %v, and the job %v, done: %t", recorded, err, isDone)
		}
	}
}

// TestVolumeGoesOn: a job that has started completes after its caller has left.
func TestVolumeGoesOn(t *testing.T) {
	gate := filepath.Join(t.TempDir(), "gate")
	if err := unix.Mkfifo(gate, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, leave := context.WithCancel(t.Context())
	var job Job
	job.Volume.Spec.Image, job.Volume.Mount = "goes on", gate
	err := RunJob(ctx, helper.Helpers{Binary: os.Args[0], Log: os.Stderr}, job, func(JobProgress) { leave() })
	if !errors.Is(err, helper.ErrControl) || !errors.Is(err, context.Canceled) {
		t.Errorf("left with %v", err)
	}
	if err := os.WriteFile(gate, nil, 0o600); err != nil { // returns when it is read
		t.Fatal(err)
	}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(gate + ".done"); err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatal("the job ended with its caller")
		}
	}
}

// TestFillEnds: the mount of an adoption ends with its caller.
func TestFillEnds(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	done := filepath.Join(t.TempDir(), "done")
	job := Job{Fill: &FillJob{Adoption: "1a"}}
	job.Volume.Spec.Image, job.Volume.Mount = "is filled", done
	err := RunJob(ctx, helper.Helpers{Binary: os.Args[0], Log: os.Stderr}, job, func(p JobProgress) {
		if p.Mount == "" {
			return
		}
		if _, err := os.Stat(done); err == nil {
			t.Error("the volume was unmounted before its caller left")
		}
		leave()
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("left with %v", err)
	}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(done); err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatal("the volume stays mounted")
		}
	}
}
