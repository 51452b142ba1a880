package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// TestVMTwice checks that a second copy of a running guest leaves a trace, and a later one does
// not.
func TestVMTwice(t *testing.T) {
	folder := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		for _, copies := range []int{2, 1} {
			ctx, stop := context.WithCancel(t.Context())
			var work sync.WaitGroup
			for range copies {
				work.Go(func() {
					if err := runVM(ctx, folder, "7", &bytes.Buffer{}); err != nil {
						t.Error(err)
					}
				})
				synctest.Wait()
			}
			stop()
			work.Wait()
		}
	})
	text, err := os.ReadFile(filepath.Join(folder, "7"))
	node, _ := os.Hostname()
	if err != nil || string(text) != strings.ReplaceAll("N\nN twice\nN\n", "N", node) {
		t.Errorf("%v: %q", err, text)
	}
}

func TestParseHostError(t *testing.T) {
	for text, want := range map[string]hostErrorOptions{
		"-m":              {2, true},
		"-m -p 5":         {5, true},
		"--migrate -p 0":  {0, true},
		"-m -u":           {2, false},
		"-p 5":            {},
		"-m -p":           {},
		"-m --delete -x":  {},
		"-m --pause many": {},
	} {
		got, err := parseHostError(strings.Fields(text))
		if (err != nil) != (want == hostErrorOptions{}) || err == nil && got != want {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}
