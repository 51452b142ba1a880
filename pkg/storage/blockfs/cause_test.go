package blockfs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

// Output of e2fsck -p 1.47.0, without the other lines.
const (
	saidNewer   = "b has unsupported feature(s): FEATURE_I30\ne2fsck: Get a newer version of e2fsck!\n"
	saidNone    = "e2fsck: Bad magic number in super-block while trying to open z\nThe superblock could not be read or does not describe a valid ext2/ext3/ext4\n"
	saidDamaged = "c: UNEXPECTED INCONSISTENCY; RUN fsck MANUALLY.\n\t(i.e., without -a or -p options)\n"
	saidShort   = "e2fsck: Attempt to read block from filesystem resulted in short read while trying to open d\nCould this be a zero-length partition?\n"
	saidMounted = "/dev/loop0 is mounted.\ne2fsck: Cannot continue, aborting.\n"
)

func blockOf(fs string) []byte {
	block := make([]byte, headSize)
	switch fs {
	case "ext4":
		binary.LittleEndian.PutUint16(block[1080:], 0xef53)
	case "xfs":
		copy(block, "XFSB")
	}
	return block
}

var (
	destructive = []string{"run e2fsck", "xfs_repair", "restore"}
	errIO       = fmt.Errorf("read: %w", unix.EIO)
)

// wantCause checks the code and the text of an error. Only if damage is the cause, the text may
// advise to repair or restore.
func wantCause(t *testing.T, name string, err error, code fault.Code, want string, damaged bool) {
	t.Helper()
	var failure *fault.Failure
	if !errors.As(err, &failure) || failure.Code != code || !strings.Contains(failure.Message, want) {
		t.Errorf("%s: %v, want %s with %q", name, err, code, want)
		return
	}
	for _, advice := range destructive {
		if strings.Contains(failure.Message, advice) && !damaged {
			t.Errorf("%s: wrong advice: %v", name, err)
		}
	}
}

// TestCauseOfFailedCheck: a repair or restore destroys a file system that only can't be read.
func TestCauseOfFailedCheck(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		exit    int
		said    string
		block   []byte
		readErr error
		code    fault.Code
		want    string
		damaged bool
	}{
		"damaged":                {4, saidDamaged, blockOf("ext4"), nil, fault.CodeFileSystem, "damaged", true},
		"corrected and damaged":  {5, saidDamaged, blockOf("ext4"), nil, fault.CodeFileSystem, "damaged", true},
		"storage fails":          {8, saidShort, nil, errIO, fault.CodeCephAway, "ceph status", false},
		"storage fails later":    {4, "Error reading block 12 (Input/output error).\n" + saidDamaged, blockOf("ext4"), nil, fault.CodeCephAway, "ceph status", false},
		"storage fails for good": {4, saidDamaged, nil, errIO, fault.CodeCephAway, "ceph status", false},
		"newer than e2fsck":      {8, saidNewer, blockOf("ext4"), nil, fault.CodeFileSystem, "newer e2fsprogs", false},
		"in use":                 {8, saidMounted, blockOf("ext4"), nil, fault.CodeFileSystem, "another program", false},
		"xfs":                    {8, saidNone, blockOf("xfs"), nil, fault.CodeFileSystem, "there is xfs on", false},
		"none":                   {8, saidNone, blockOf(""), nil, fault.CodeFileSystem, "has no file system", true},
		"no e2fsck":              {-1, "", blockOf("ext4"), nil, fault.CodeFileSystem, "can't run on this node", false},
		"something else":         {8, "e2fsck: out of memory\n", blockOf("ext4"), nil, fault.CodeFileSystem, "out of memory", false},
	} {
		err := checkError("/dev/x", true, &program.Error{Program: "e2fsck", Code: test.exit, Output: test.said, Err: errors.New("exit")}, test.block, test.readErr)
		wantCause(t, name, err, test.code, test.want, test.damaged)
	}
	if err := checkError("/dev/x", true, &program.Error{Code: 1, Err: errors.New("exit")}, blockOf("ext4"), nil); err != nil {
		t.Errorf("corrected: %v", err)
	}
	late := &program.Error{Code: -1, Err: context.DeadlineExceeded}
	wantCause(t, "slow", checkError("/dev/x", false, late, blockOf("ext4"), nil), fault.CodeUnknown, "start_limit", true)
	wantCause(t, "hangs", checkError("/dev/x", false, late, nil, errIO), fault.CodeCephAway, "ceph status", false)
}

// TestCauseOfFailedMount: EINVAL and EIO do not mean damage.
func TestCauseOfFailedMount(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		err     error
		fs      string
		block   []byte
		readErr error
		code    fault.Code
		want    string
		damaged bool
	}{
		"damaged ext4":      {unix.EUCLEAN, "ext4", blockOf("ext4"), nil, fault.CodeFileSystem, "run e2fsck -f", true},
		"damaged xfs":       {unix.EBADMSG, "xfs", blockOf("xfs"), nil, fault.CodeFileSystem, "run xfs_repair", true},
		"storage fails":     {unix.EIO, "ext4", nil, errIO, fault.CodeCephAway, "ceph status", false},
		"a part of it does": {unix.EIO, "xfs", blockOf("xfs"), nil, fault.CodeCephAway, "ceph status", false},
		"newer than kernel": {unix.EINVAL, "xfs", blockOf("xfs"), nil, fault.CodeFileSystem, "journalctl -k", false},
		"another one":       {unix.EINVAL, "xfs", blockOf("ext4"), nil, fault.CodeFileSystem, `fs = "xfs"`, false},
		"none":              {unix.EINVAL, "xfs", blockOf(""), nil, fault.CodeFileSystem, "has no file system", true},
		"busy":              {unix.EBUSY, "xfs", blockOf("xfs"), nil, fault.CodeFileSystem, "is mounted there", false},
		"no module":         {unix.ENODEV, "xfs", blockOf("xfs"), nil, fault.CodeFileSystem, "no xfs", false},
	} {
		wantCause(t, name, mountError("/dev/x", "/m", test.fs, test.err, test.block, test.readErr), test.code, test.want, test.damaged)
	}
}
