package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

// Links are symbolic links to block devices.
type Links interface {
	// Free returns an error if there is anything but a symbolic link at the path.
	Free(path string) error
	// Point makes or replaces the link atomically.
	Point(path, device string) error
	// Remove removes the link if it exists.
	Remove(path string) error
}

type symlinks struct{}

func (symlinks) Free(path string) error {
	switch err := release.CheckLinkPath(path); {
	case errors.Is(err, release.ErrNotSymlink):
		return ocf.Fail(ocf.ErrInstalled, "device %s exists and is not a symbolic link: remove it, or set another device", path)
	case err != nil:
		return ocf.Fail(ocf.ErrInstalled, "check device link: %v", err)
	}
	return nil
}

func (l symlinks) Point(path, device string) error {
	if err := l.Free(path); err != nil {
		return err
	}
	return release.ReplaceLink(path, device)
}

func (symlinks) Remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove device: %w", err)
	}
	return nil
}
