package release

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDevicesOfLVMComeBeforeThoseBelow(t *testing.T) {
	k := kernelDevices{sys: t.TempDir()}
	for _, line := range []string{ // device, UUID, holders
		"dm-1 keepone-one-3-lun dm-2 dm-3", "dm-2 LVM-tmeta dm-4", "dm-3 LVM-tdata dm-4", "dm-4 LVM-tpool dm-5 dm-7",
		"dm-5 LVM-volume dm-6", "dm-6 keepone-one-3", "dm-7 LVM-clone", "dm-8 LVM-root", "dm-9 keepone-two-3-lun",
	} {
		words := strings.Fields(line)
		dir := filepath.Join(k.sys, "block", words[0])
		for _, holder := range words[2:] {
			_ = os.MkdirAll(filepath.Join(dir, "holders", holder), 0o700) // the list shows it
		}
		_ = os.MkdirAll(dir+"/dm", 0o700)
		if err := os.WriteFile(dir+"/dm/uuid", []byte(words[1]+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := deviceQuery{service: "one", kind: KindLUN}
	if all, err := k.Find(t.Context(), want); err != nil || strings.Join(all, " ") != "dm-6 dm-5 dm-7 dm-4 dm-2 dm-3 dm-1" {
		t.Errorf("%v, %v", all, err)
	}
	if err := k.Detach(t.Context(), "dm-5", want); err == nil || !strings.Contains(err.Error(), "in use by another device") {
		t.Errorf("the volume below a mount: %v", err)
	}
	if err := k.Detach(t.Context(), "dm-8", want); err != nil {
		t.Errorf("a volume of the node itself was touched: %v", err)
	}
}
