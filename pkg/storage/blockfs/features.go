package blockfs

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

// Nodes may run different releases, and each must be able to check and mount a volume that another
// one has formatted. The defaults of mkfs grow with every release, so a volume gets the features
// that are the defaults of Debian 12, the oldest supported system.

// ext4Features is the argument of mkfs.ext4 -O. "none" discards the defaults of /etc/mke2fs.conf.
const ext4Features = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg," +
	"sparse_super,large_file,huge_file,dir_nlink,extra_isize,metadata_csum"

// newerXFSFeatures lists the options that disable later features. mkfs.xfs can't discard all of its
// defaults, and it rejects an option that it does not know.
var newerXFSFeatures = []struct {
	since   []int // the first version of xfsprogs with these options
	options []string
}{
	{[]int{4, 8}, []string{"-m", "rmapbt=0"}},
	{[]int{5, 19}, []string{"-i", "nrext64=0"}},
	{[]int{6, 10}, []string{"-i", "exchange=0", "-n", "parent=0"}},
	{[]int{6, 13}, []string{"-m", "metadir=0"}},
}

// xfsOptions returns the options that disable later features, for the output of mkfs.xfs -V.
func xfsOptions(version string) ([]string, error) {
	var major, minor int
	if _, err := fmt.Sscanf(version, "mkfs.xfs version %d.%d", &major, &minor); err != nil {
		return nil, fail(fault.CodeFileSystem, "mkfs.xfs -V printed %q, expected its version: reinstall xfsprogs, or use ext4", strings.TrimSpace(version))
	}
	var options []string
	for _, feature := range newerXFSFeatures {
		if slices.Compare([]int{major, minor}, feature.since) >= 0 {
			options = append(options, feature.options...)
		}
	}
	return options, nil
}

// formatXFS creates an XFS file system. It reads the result, because a later mkfs.xfs may enable
// features that newerXFSFeatures does not list.
func formatXFS(ctx context.Context, device string) error {
	version, err := program.Output(ctx, "mkfs.xfs", "-V")
	if err != nil {
		return err
	}
	options, err := xfsOptions(string(version))
	if err != nil {
		return err
	}
	// With sectors of 512 bytes, a backup could not be restored to a LUN with sectors of 4096.
	if _, err := program.Run(ctx, slices.Concat([]string{"mkfs.xfs", "-q", "-K", "-s", "size=4096"}, options, []string{device})...); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // the storage may be recovering from a fault
	defer cancel()
	block, err := readFirstBlock(ctx, device)
	if err != nil {
		return err
	}
	return checkXFSFeatures(block)
}

// checkXFSFeatures returns an error if a superblock has features that Linux 6.1 can't mount for writing.
func checkXFSFeatures(block []byte) error {
	const (
		readOnlyAt, knownReadOnly         = 212, 0x0f // finobt, rmapbt, reflink, inobtcount
		incompatibleAt, knownIncompatible = 216, 0x0f // ftype, sparse inodes, meta_uuid, bigtime
	)
	readOnly := binary.BigEndian.Uint32(block[readOnlyAt:]) &^ knownReadOnly
	incompatible := binary.BigEndian.Uint32(block[incompatibleAt:]) &^ knownIncompatible
	if readOnly != 0 || incompatible != 0 {
		return fail(fault.CodeFileSystem, "this node's mkfs.xfs enables features that nodes with an older kernel can't mount (ro_compat %#x, incompat %#x): "+
			"run the command on a node with an older release, or use ext4", readOnly, incompatible)
	}
	return nil
}
