package libvirt

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestForeignDomains(t *testing.T) {
	names, err := Foreign(t.Context(), func(context.Context, ...string) ([]byte, error) {
		return []byte("one-7\nfire wall\none-x\n\n"), nil
	})
	if err != nil || !slices.Equal(names, []string{"fire wall", "one-x"}) {
		t.Errorf("%q, %v", names, err)
	}
	_, err = Foreign(t.Context(), func(context.Context, ...string) ([]byte, error) { return nil, errors.New("failed to connect") })
	if err == nil {
		t.Error("a libvirt that does not respond counts as empty")
	}
}

func TestLibvirtIsUnusedWithoutSocketAndDomains(t *testing.T) {
	for file, want := range map[string]bool{
		"network/default.xml": true,
		"qemu/driver.pid":     true,
		"qemu/one-7.xml":      false,
		"qemu":                false, // can't be read as a directory
		"libvirt-sock-ro":     false,
		"virtqemud-sock-ro":   false,
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		if got := IsUnused(dir); got != want {
			t.Errorf("with %s: unused is %t", file, got)
		}
	}
}
