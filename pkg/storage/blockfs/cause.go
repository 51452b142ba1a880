package blockfs

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

// readTimeout is the timeout for the read that distinguishes hanging storage from a slow file system. It is short,
// since a start that failed must be undone next.
const readTimeout = 2 * time.Second

const headSize = 4096 // bytes that identify a file system

// readHead reads the device's first block without the page cache.
func readHead(ctx context.Context, device string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readTimeout)
	defer cancel()
	return readFirstBlock(ctx, device)
}

// readFirstBlock is readHead with the caller's deadline.
func readFirstBlock(ctx context.Context, device string) ([]byte, error) {
	buffer := make([]byte, 2*headSize) // O_DIRECT needs an aligned buffer
	skip := headSize - int(uintptr(unsafe.Pointer(&buffer[0]))%headSize)
	block := buffer[skip : skip+headSize]
	err := bounded(ctx, "read "+device, func() error {
		f, err := os.OpenFile(device, os.O_RDONLY|unix.O_DIRECT, 0)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		_, err = io.ReadFull(f, block)
		return err
	})
	if err != nil {
		return nil, err
	}
	return block, nil
}

// detect returns the file system in a device's first block, or "" if it is unknown.
func detect(block []byte) string {
	const ext4Magic, ext4At = 0xef53, 1024 + 56
	switch {
	case len(block) < headSize:
		return ""
	case binary.LittleEndian.Uint16(block[ext4At:]) == ext4Magic:
		return "ext4"
	case bytes.HasPrefix(block, []byte("XFSB")):
		return "xfs"
	}
	return ""
}

// storageProblem returns the error for a device that can't be read. It advises against a repair or
// a restore, which would write to the device.
func storageProblem(device string, err error) error {
	return fail(fault.CodeCephAway, "%s can't be read, and its file system may be intact: check `ceph status`, and do not repair anything: %v", device, err)
}

// wrongFileSystem returns the error for a device that does not have the file system of the cluster
// document.
func wrongFileSystem(device, fs, found string) error {
	if found != "" {
		return fail(fault.CodeFileSystem, "there is %s on %s, but the cluster document says fs = %q: correct the document", found, device, fs)
	}
	look := "e2fsck -n -b 32768 -B 4096"
	if fs == "xfs" {
		look = "xfs_repair -n"
	}
	return fail(fault.CodeFileSystem, "%s has no file system: check that it is the right image. Before you restore a backup, map it by hand and "+
		"check whether `%s` finds one", device, look)
}

// checkError explains the result of e2fsck. ended is false if e2fsck timed out. block and readErr are from readHead.
func checkError(device string, ended bool, err error, block []byte, readErr error) error {
	var ran *program.Error
	errors.As(err, &ran)
	output := outputOf(ran, err)
	said := func(texts ...string) bool {
		for _, text := range texts {
			if ran != nil && strings.Contains(ran.Output, text) {
				return true
			}
		}
		return false
	}
	switch {
	case err == nil, ended && ran != nil && ran.Code == fsckCorrected:
		return nil
	case readErr != nil:
		return storageProblem(device, readErr)
	case !ended:
		return fail(fault.CodeUnknown, "the check of the file system on %s did not finish within start_limit: raise start_limit, or stop the "+
			"service, map the image by hand and run e2fsck -p", device)
	case ran == nil || ran.Code < 0:
		return fail(fault.CodeFileSystem, "e2fsck can't run on this node, so %s was not checked: %s", device, output)
	case said("Input/output error", "short read", "Error reading block", "Error writing block", "Connection timed out"):
		return storageProblem(device, errors.New("e2fsck got errors from it"))
	case said("Get a newer version of e2fsck", "unsupported feature"):
		return fail(fault.CodeFileSystem, "the file system on %s is newer than this node's e2fsck, and probably not damaged: install a newer e2fsprogs here: %s", device, output)
	case said("is mounted", "exclusively by another program", "Device or resource busy"):
		return fail(fault.CodeFileSystem, "another program on this node uses %s: find it with `lsblk` and `fuser -v %[1]s`: %s", device, output)
	case detect(block) != "ext4":
		return wrongFileSystem(device, "ext4", detect(block))
	case ran.Code&fsckLeft != 0:
		return fail(fault.CodeFileSystem, "the file system on %s is damaged, and e2fsck -p can't repair it: stop the service, map the "+
			"image by hand and run e2fsck -f: %s", device, output)
	}
	return fail(fault.CodeFileSystem, "e2fsck could not check %s: %s", device, output)
}

// outputOf returns the last lines of a program's output, or its error if there are none. It leaves
// out "run e2fsck", with which the error begins and which would read as advice.
func outputOf(ran *program.Error, err error) string {
	if ran == nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(ran.Output), "\n")
	if output := strings.Join(lines[max(0, len(lines)-3):], "; "); output != "" {
		return output
	}
	return fmt.Sprint(ran.Err)
}

// mountError explains why the kernel refused a mount. Only a few of its errors mean damage.
func mountError(device, dir, fs string, err error, block []byte, readErr error) error {
	what := fmt.Sprintf("mount %s at %s as %s: %v", device, dir, fs, err)
	switch {
	case errors.Is(err, unix.EBUSY):
		return fail(fault.CodeFileSystem, "%s: another file system is mounted there, or a program uses the device", what)
	case errors.Is(err, unix.ENODEV):
		return fail(fault.CodeFileSystem, "%s: this kernel has no %s", what, fs)
	case readErr != nil:
		return storageProblem(device, fmt.Errorf("%s: %w", what, readErr))
	case detect(block) != fs:
		return wrongFileSystem(device, fs, detect(block))
	case errors.Is(err, unix.EUCLEAN), errors.Is(err, unix.EBADMSG):
		repair := "e2fsck -f"
		if fs == "xfs" {
			repair = "xfs_repair"
		}
		return fail(fault.CodeFileSystem, "%s: the file system is damaged: stop the service, map the image by hand and run %s", what, repair)
	case errors.Is(err, unix.EIO):
		return fail(fault.CodeCephAway, "%s: a part of the volume can't be read or written: check `ceph status` and `journalctl -k` on this node, and do not repair anything before Ceph works", what)
	}
	return fail(fault.CodeFileSystem, "%s: see `journalctl -k` on this node; the file system may be newer than this kernel", what)
}
