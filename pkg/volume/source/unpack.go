// Package source imports the container from which a volume is created.
package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

// endMark is what GNU tar prints with --block-number when it reaches the blocks of zeros that end an archive. It also
// succeeds without them, if the file ends before or within the header of a member.
const endMark = "** Block of NULs **"

// Unpack copies a container's directory, or extracts its tar file, with owners, modes, links and extended attributes.
func Unpack(ctx context.Context, from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return fmt.Errorf("read %s: %w", from, err)
	}
	if info.IsDir() {
		_, err = program.RunDependent(ctx, "cp", "--archive", from+"/.", to)
	} else {
		err = extract(ctx, from, to)
	}
	if ran, is := errors.AsType[*program.Error](err); is && strings.Contains(ran.Output, "No space left on device") {
		return &fault.Failure{Code: fault.CodeVolumeFull, Message: "the container's directory does not fit: use a larger --size"}
	}
	if err == nil {
		err = restoreConfig(to)
	}
	if err != nil {
		return fmt.Errorf("unpack %s: %w", from, err)
	}
	for _, name := range []string{"config", "rootfs"} {
		if _, err := os.Stat(filepath.Join(to, name)); err != nil {
			return &fault.Failure{Code: fault.CodeContainerConfig, Message: fmt.Sprintf(
				"%s has no %s at its top level: it must contain the container's config and rootfs", from, name)}
		}
	}
	return nil
}

func extract(ctx context.Context, from, to string) error {
	out, err := program.RunDependent(ctx, "tar", "--extract", "--block-number", "--file", from, "--directory", to,
		"--numeric-owner", "--same-owner", "--preserve-permissions", "--xattrs", "--xattrs-include=*", "--acls")
	if err == nil && !bytes.Contains(out, []byte(endMark)) {
		return &fault.Failure{Code: fault.CodeContainerConfig, Message: fmt.Sprintf(
			"%s is cut off, so files are missing: create or copy it again", from)}
	}
	return err
}
