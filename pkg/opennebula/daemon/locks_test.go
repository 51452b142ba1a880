package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestResultOfTheLocksHelper: a helper that fails must not look like disks without locks.
func TestResultOfTheLocksHelper(t *testing.T) {
	const owners = `"Owners":{"vms/one-1":["10.0.0.1:0/7"]}`
	for name, c := range map[string]struct {
		script    string // empty: the program is missing
		hasOwners bool
		fails     string
	}{
		"it responds":             {"echo '{" + owners + "}'", true, ""},
		"it fails halfway":        {"echo '{" + owners + `,"Failure":{"Message":"no such image"}}'`, true, "no such image"},
		"it exits without a word": {"exit 1", false, helper.ErrControl.Error()},
		"it can't start":          {"", false, "start the helper for Ceph"},
	} {
		t.Run(name, func(t *testing.T) {
			child := filepath.Join(t.TempDir(), "helper")
			if c.script != "" {
				if err := os.WriteFile(child, []byte("#!/bin/sh\nread job\n"+c.script+"\n"), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			got, err := helperLocks{helpers: helper.Helpers{Binary: child}}.Owners(t.Context(), []string{"vms/one-1"})
			if slices.Contains(got["vms/one-1"], "10.0.0.1:0/7") != c.hasOwners || !accesstest.ErrorContains(err, c.fails) {
				t.Errorf("%v, %v", got, err)
			}
		})
	}
}
