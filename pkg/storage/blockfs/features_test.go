package blockfs

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// TestExt4IgnoresDefaults: a volume has Debian 12's features, whatever the node's defaults are.
func TestExt4IgnoresDefaults(t *testing.T) {
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skip("it needs e2fsprogs")
	}
	defaults := filepath.Join(t.TempDir(), "mke2fs.conf")
	const newer = "[defaults]\nbase_features = filetype,large_dir\n[fs_types]\next4 = {\nfeatures = has_journal,extent,orphan_file\n}\nsmall = {\n}\n"
	if err := os.WriteFile(defaults, []byte(newer), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("MKE2FS_CONFIG", defaults)
	path := filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(path, make([]byte, 8<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Format(t.Context(), path, "ext4"); err != nil {
		t.Fatal(err)
	}
	block, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var got [3]uint32 // compatible, incompatible, read-only
	for i := range got {
		got[i] = binary.LittleEndian.Uint32(block[1024+92+4*i:])
	}
	if want := [3]uint32{0x3c, 0x2c2, 0x46b}; got != want {
		t.Errorf("features %#x, want %#x", got, want)
	}
}

func TestXFSOptions(t *testing.T) {
	const all = "-m rmapbt=0 -i nrext64=0 -i exchange=0 -n parent=0 -m metadir=0"
	for version, want := range map[string]string{
		"6.1.0":  "-m rmapbt=0 -i nrext64=0", // Debian 12
		"6.6.0":  "-m rmapbt=0 -i nrext64=0", // Ubuntu 24.04
		"6.12.0": "-m rmapbt=0 -i nrext64=0 -i exchange=0 -n parent=0",
		"6.13.0": all, // Debian 13
		"7.2.0":  all,
	} {
		got, err := xfsOptions("mkfs.xfs version " + version + "\n")
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: %q, %v", version, got, err)
		}
	}
	if _, err := xfsOptions("usage: mkfs.xfs\n"); code(err) != fault.CodeFileSystem {
		t.Errorf("without a version: %v", err)
	}
}

func TestNewerXFSFeaturesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		readOnly, incompatible uint32
		refused                bool
	}{
		"Debian 12":          {0x0d, 0x0b, false},
		"parent pointers":    {0x0d, 0x8b, true},
		"unknown, read-only": {0x1d, 0x0b, true},
	} {
		block := make([]byte, headSize)
		binary.BigEndian.PutUint32(block[212:], c.readOnly)
		binary.BigEndian.PutUint32(block[216:], c.incompatible)
		if err := checkXFSFeatures(block); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
