package oned_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// here runs the commands on this machine, as this user. shell replaces /bin/sh.
func here(shell ...string) oned.Files {
	return oned.Files{Exec: func(ctx context.Context, _ oned.User, argv []string, in io.Reader) (int, string, error) {
		argv = append(append([]string{}, shell...), argv[1:]...)
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Stdin = in
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			err = nil
		}
		return cmd.ProcessState.ExitCode(), string(out), err
	}}
}

func TestFiles(t *testing.T) {
	shells := map[string][]string{"sh": {"/bin/sh"}}
	if busybox, err := exec.LookPath("busybox"); err == nil {
		shells["busybox"] = []string{busybox, "sh"}
	}
	for name, shell := range shells {
		t.Run(name, func(t *testing.T) { testFiles(t, here(shell...)) })
	}
}

func testFiles(t *testing.T, files oned.Files) {
	dir := filepath.Join(t.TempDir(), `a "b" $(c)`)
	path, backup := filepath.Join(dir, "script"), filepath.Join(dir, "script.old")
	me := oned.User{UID: os.Getuid(), GID: os.Getgid()}
	if err := files.MakeDir(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("first"), 0o750); err != nil {
		t.Fatal(err)
	}
	text := bytes.Repeat([]byte("a\x00\n"), 1<<18)
	if err := files.Put(t.Context(), me, path, "755", text, backup); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(path, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	found, err := files.Look(t.Context(), path, backup, filepath.Join(dir, "missing"), filepath.Join(dir, "link"), dir)
	check(t, err, found, []oned.File{
		{Kind: oned.KindFile, Mode: "755", User: me, Sum: oned.Sum(text)},
		{Kind: oned.KindFile, Mode: "750", User: me, Sum: oned.Sum([]byte("first"))},
		{Kind: oned.KindNone, Mode: "0"},
		{Kind: oned.KindOther, Mode: "0"},
		{Kind: oned.KindDir, Mode: "755", User: me},
	})

	if err := files.Put(t.Context(), me, path, "755", []byte("third"), backup); err == nil {
		t.Error("a backup was overwritten")
	}
	if err := files.Move(t.Context(), me, backup, path); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "first" {
		t.Errorf("restored %q, %v", got, err)
	}
	if err := files.RemoveDir(t.Context(), dir); err != nil {
		t.Errorf("a directory that is in use: %v", err)
	}
	if err := errors.Join(files.Remove(t.Context(), me, path), files.Remove(t.Context(), me, path)); err != nil {
		t.Error(err)
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 || left[0].Name() != "link" {
		t.Errorf("left %v, %v", left, err)
	}
}

// TestPutIncomplete: a file that was cut off on its way does not replace the present one.
func TestPutIncomplete(t *testing.T) {
	path := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(path, []byte("first"), 0o600); err != nil {
		t.Fatal(err)
	}
	files := here("/bin/sh")
	whole := files.Exec
	files.Exec = func(ctx context.Context, as oned.User, argv []string, in io.Reader) (int, string, error) {
		return whole(ctx, as, argv, io.LimitReader(in, 3))
	}
	err := files.Put(t.Context(), oned.User{}, path, "755", []byte("second"), "")
	if err == nil || !strings.Contains(err.Error(), "incompletely") {
		t.Errorf("Put = %v", err)
	}
	if got, _ := os.ReadFile(path); string(got) != "first" {
		t.Errorf("the file has %q", got)
	}
	if left, _ := filepath.Glob(path + "*"); len(left) != 1 {
		t.Errorf("left %v", left)
	}
}
