// Package atomicfile replaces files in one step: readers see the old or the new content, also after a
// crash.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
)

// Write replaces the file at path. When it returns nil, the new content is on disk under that name.
// The file gets exactly the given permissions, whatever an existing one has.
func Write(path string, content []byte, permissions os.FileMode) error {
	return write(path, content, renameio.WithStaticPermissions(permissions))
}

// WriteShared is Write for a file on a share, which may have permissions of its own and refuse chmod.
func WriteShared(path string, content []byte, permissions os.FileMode) error {
	return write(path, content, renameio.WithPermissions(permissions))
}

func write(path string, content []byte, permissions renameio.Option) error {
	file, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), permissions)
	if err != nil {
		return err
	}
	if _, err := file.Write(content); err != nil {
		return errors.Join(err, file.Cleanup())
	}
	if err := file.CloseAtomicallyReplace(); err != nil {
		return errors.Join(err, file.Cleanup())
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir returns when the names in a directory are on disk.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
