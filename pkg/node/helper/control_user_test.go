package helper

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/storage"
)

func TestJobsGetTheCurrentCephUser(t *testing.T) {
	user := storage.NewCephUser("old", "/old")
	kept := storage.Volume{Ceph: storage.Ceph{Conf: "/conf"}.Following(user)}
	fixed := kept.Ceph.Current()
	user.Replace("new", "/new")
	text, err := json.Marshal([]storage.Ceph{kept.Ceph, fixed})
	if want := `[{"Conf":"/conf","Keyring":"/new","User":"new"},{"Conf":"/conf","Keyring":"/old","User":"old"}]`; err != nil || string(text) != want {
		t.Errorf("%s, %v", text, err)
	}
}

func TestControlFollowsTheCephUser(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	user := storage.NewCephUser("old", "/old")
	c := NewControl(Helpers{Binary: os.Args[0], Log: os.Stderr}, storage.Ceph{}.Following(user))
	defer c.Close()

	// A call is in progress when the user is replaced.
	busy, _, err := c.started(ctx)
	if err != nil {
		t.Fatal(err)
	}
	replaced := c.ceph.UserReplaced()
	user.Replace("new", "/new")
	c.retireAfter(replaced, busy)
	if _, err := busy.call(ctx, asks("fine")); err != nil {
		t.Fatalf("the call was cut off: %v", err)
	}
	c.release(busy)
	select {
	case <-busy.done:
	case <-ctx.Done():
		t.Fatal("the helper of the old user keeps running")
	}

	answer, err := c.Do(ctx, asks("fine"))
	if err != nil {
		t.Fatal(err)
	}
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", answer.Image.Size)) // the fake reports its process ID as the size
	if err != nil || !strings.Contains(string(line), "--keyring\x00/new\x00--user\x00new") {
		t.Errorf("%q, %v", line, err)
	}
}
