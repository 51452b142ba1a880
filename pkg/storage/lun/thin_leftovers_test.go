package lun

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNodeWithACutOffVolumeIsNotReady(t *testing.T) {
	u := withLeftovers(t).u
	if err := u.checkLeftovers(Header{Group: "g"}); err == nil || !strings.Contains(err.Error(), "fuser -vm /dev/dm-5") {
		t.Errorf("with a volume that was cut off: %v", err)
	}
	for _, h := range []Header{{}, {Group: "g3"}} {
		if err := u.checkLeftovers(h); err != nil {
			t.Errorf("group %q: %v", h.Group, err)
		}
	}
}

// A rollback first keeps the volume's state. It replaces a device without a table, and leaves one that was cut off alone (I6).
func TestDeviceWithoutATableIsRemoved(t *testing.T) {
	programs := t.TempDir()
	calls := filepath.Join(programs, "calls")
	for _, name := range []string{"dmsetup", "lvm"} {
		script := "#!/bin/sh\necho " + name + ` "$1" "$3" >>` + calls + "\n"
		if err := os.WriteFile(filepath.Join(programs, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", programs)
	sys := sysfs(t, "dm-5/dm/name g-volume", "dm-5/size 0", "dm-6/dm/name g-s1", "dm-6/size 1", "dm-7/dm/name g2-volume", "dm-7/size 0")
	thin := Thin{u: &Unit{layout: layout{sys: sys}}, header: Header{Group: "g"}, device: "dm-1"}
	if err := thin.u.checkLeftovers(thin.header); err != nil {
		t.Errorf("the node is not ready: %v", err)
	}
	if err := thin.keep(t.Context(), "a", nil); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(calls); string(got) != "dmsetup remove g-volume\nlvm lvcreate dm-1\n" {
		t.Errorf("the commands are %q: %v", got, err)
	}
}
