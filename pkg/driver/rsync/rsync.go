// Package rsync copies the root directory of a system, in several passes.
package rsync

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// ExactCopy returns the options with which the destination gets all files and attributes of the source, and nothing else.
func ExactCopy() []string {
	return []string{
		"--archive", "--hard-links", "--acls", "--xattrs", "--sparse", "--numeric-ids", "--delete",
		// Without it, times count as equal if they are in the same second: a later write would be missed.
		"--modify-window=-1",
	}
}

// Mirror makes a directory equal to another one on this machine. It skips each file whose size and time are equal. The
// source must not change meanwhile.
func Mirror(ctx context.Context, from, to string) error {
	argv := append([]string{"rsync"}, ExactCopy()...)
	// The data only passes through a local socket, so a checksum would detect nothing.
	argv = append(argv, "--whole-file", "--checksum-choice=none", "--", from+"/", to+"/")
	_, err := program.RunDependent(ctx, argv...)
	return err
}
