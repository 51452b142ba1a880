package source

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

const (
	blockSize = 512
	files     = 200
)

// containerTar returns an archive in which each member has one block for its header and one for its data.
func containerTar(t *testing.T) []byte {
	t.Helper()
	names := []string{"config"}
	for i := range files {
		names = append(names, fmt.Sprint("rootfs/", i))
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, name := range names {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: blockSize, Uid: os.Getuid(), Gid: os.Getgid()}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(make([]byte, blockSize)); err != nil { // looks like the end of an archive
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

func compressed(data []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(data)
	_ = w.Close()
	return packed.Bytes()
}

func TestCutOffTarballIsRefused(t *testing.T) {
	whole := containerTar(t)
	const middle = files * blockSize
	for name, c := range map[string]struct {
		archive    []byte
		isComplete bool
	}{
		"whole":                   {whole, true},
		"whole and compressed":    {compressed(whole), true},
		"between two members":     {whole[:middle], false},
		"in a header":             {whole[:middle+100], false},
		"in the data":             {whole[:middle+blockSize+100], false},
		"before the compression":  {compressed(whole[:middle]), false},
		"in the compressed bytes": {compressed(whole)[:500], false},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := filepath.Join(t.TempDir(), "one.tar"), t.TempDir()
			if err := os.WriteFile(from, c.archive, 0o600); err != nil {
				t.Fatal(err)
			}
			err := Unpack(t.Context(), from, to)
			unpacked, _ := os.ReadDir(filepath.Join(to, "rootfs"))
			if (err == nil) != c.isComplete || (len(unpacked) == files) != c.isComplete {
				t.Errorf("%d of %d files are unpacked: %v", len(unpacked), files, err)
			}
		})
	}
}

func TestDirectoryNeedsConfigAndRootfs(t *testing.T) {
	from := t.TempDir()
	if err := os.Mkdir(filepath.Join(from, "rootfs"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := Unpack(t.Context(), from, t.TempDir()); !fault.HasCode(err, fault.CodeContainerConfig) {
		t.Errorf("without a config: %v", err)
	}
	if err := os.WriteFile(filepath.Join(from, "config"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Unpack(t.Context(), from, t.TempDir()); err != nil {
		t.Error(err)
	}
}
