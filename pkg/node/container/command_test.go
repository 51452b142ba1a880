package container

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestExecLowPriority(t *testing.T) {
	helper := filepath.Join(t.TempDir(), "helper")
	if err := os.WriteFile(helper, []byte("#!/bin/sh\nnice\nexit 3\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	niceValue := func(code int, out string, err error) int {
		t.Helper()
		value, parseErr := strconv.Atoi(strings.TrimSpace(out))
		if code != 3 || err != nil || parseErr != nil {
			t.Fatalf("the helper returned %d, %q, %v", code, out, err)
		}
		return value
	}
	c := &Containers{Binary: helper}
	usual := niceValue(c.ExecAs(t.Context(), "one", 0, 0, []string{"true"}, nil))
	var out strings.Builder
	_ = c.StreamLowPriority(t.Context(), "one", []string{"true"}, nil, &out) // the helper exits with 3
	low := niceValue(3, out.String(), nil)
	const highest = 19
	if want := min(usual+lowPriority, highest); low != want {
		t.Errorf("the helper has the nice value %d, expected %d", low, want)
	}
}

func TestBeginning(t *testing.T) {
	b := &prefixBuffer{limit: 5}
	for _, text := range []string{"abc", "def", "ghi"} {
		if n, err := b.Write([]byte(text)); n != 3 || err != nil {
			t.Fatalf("Write = %d, %v", n, err)
		}
	}
	if b.text() != "abcde" {
		t.Errorf("kept %q", b.text())
	}
}
