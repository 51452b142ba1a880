//go:build cgo

package lxc

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/share"
)

func TestShareItems(t *testing.T) {
	outer := core.ShareSpec{Mount: "/mnt/my one", Path: "/data", Source: "nas:/one"}
	inner := core.ShareSpec{Mount: "/mnt/iso", Path: "/data/iso", Source: "nas:/iso", ReadOnly: true}
	optional := func(s core.ShareSpec) core.ShareSpec {
		s.Optional = true
		return s
	}
	usable, missing := share.Result{}, share.Result{Problem: &share.Problem{Share: outer, Cause: share.NotMounted}}
	for _, c := range []struct {
		name    string
		shares  []core.ShareSpec
		results []share.Result
		entries []string
		refusal string
	}{
		{"nested", []core.ShareSpec{inner, outer}, []share.Result{usable, usable}, []string{
			`/mnt/my\040one data none bind,create=dir 0 0`, "/mnt/iso data/iso none bind,create=dir,ro 0 0",
		}, ""},
		{"missing", []core.ShareSpec{inner, outer}, []share.Result{usable, missing}, nil, "nas:/one is not mounted at /mnt/my one"},
		{"optional", []core.ShareSpec{optional(inner), optional(outer)}, []share.Result{usable, missing}, []string{
			"keepone-missing-share data tmpfs ro,mode=755,size=4k,create=dir 0 0",
		}, ""},
		{"required inside optional", []core.ShareSpec{inner, optional(outer)}, []share.Result{usable, missing}, nil, "make both optional"},
	} {
		items, err := shareItems(c.shares, c.results)
		var entries []string
		for _, item := range items {
			if item[0] == "lxc.mount.entry" {
				entries = append(entries, item[1])
			}
		}
		isAsExpected := (err == nil && c.refusal == "") || (err != nil && c.refusal != "" && strings.Contains(err.Error(), c.refusal))
		if !isAsExpected || !slices.Equal(entries, c.entries) {
			t.Errorf("%s: got %q, %v", c.name, entries, err)
		}
	}
}

// TestShareHook runs the hook as LXC does, with this process in the place of the container.
func TestShareHook(t *testing.T) {
	table, err := share.OwnTable()
	if err != nil {
		t.Fatal(err)
	}
	spec := core.ShareSpec{Mount: "/mnt/it's", Path: "/proc", Source: "nas:/$(one)"}
	for mount, passes := range map[share.Mount]bool{table["/proc"]: true, {Device: table["/proc"].Device, Root: "/mnt/one"}: false} {
		items, err := shareItems([]core.ShareSpec{spec}, []share.Result{{Mount: mount}})
		if err != nil || len(items) != 2 {
			t.Fatalf("got %q, %v", items, err)
		}
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "exec "+items[1][1]+" one lxc start-host")
		cmd.Env = append(os.Environ(), "LXC_PID="+strconv.Itoa(os.Getpid()))
		out, err := cmd.CombinedOutput()
		if (err == nil) != passes || strings.Contains(string(out), "nas:/$(one) is not mounted at /mnt/it's") == passes {
			t.Errorf("%+v: %v, %s", mount, err, out)
		}
	}
}
