package hostsocket

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// frontEndUser runs OpenNebula's daemon and hooks.
const frontEndUser = "oneadmin"

// maxUsers limits how much is read of a container's list of users.
const maxUsers = 1 << 20

// IsAdmin reports whether a user of a process is root or oneadmin in the container of the process. uid is that of
// this process's user namespace.
func IsAdmin(pid int, uid uint32) (bool, error) {
	if admin, err := isNamedAdmin(pid, uid); !admin || err != nil {
		return false, err
	}
	// Any user can create a user namespace, and be root there. This check comes last, because a process can enter such a
	// namespace in the meantime, but can't leave it.
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", pid))
	if err != nil {
		return false, fmt.Errorf("open user namespace of process %d: %w", pid, err)
	}
	defer func() { _ = namespace.Close() }()
	owner, err := unix.IoctlGetUint32(int(namespace.Fd()), unix.NS_GET_OWNER_UID)
	if err != nil {
		return false, fmt.Errorf("read owner of the user namespace of process %d: %w", pid, err)
	}
	return owner == 0, nil // the node's root creates a container's namespace
}

// isNamedAdmin reports whether the user is root or oneadmin as the process itself sees it.
func isNamedAdmin(pid int, uid uint32) (bool, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/uid_map", pid))
	if err != nil {
		return false, fmt.Errorf("read users of process %d: %w", pid, err)
	}
	inside, known := insideID(string(text), uid)
	if !known || inside == 0 {
		return known, nil
	}
	root, err := os.OpenRoot(fmt.Sprintf("/proc/%d/root", pid))
	if err != nil {
		return false, fmt.Errorf("read users of the container: %w", err)
	}
	defer func() { _ = root.Close() }()
	list, err := root.OpenFile("etc/passwd", os.O_RDONLY|unix.O_NONBLOCK, 0) // never a file outside of the container
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read users of the container: %w", err)
	}
	defer func() { _ = list.Close() }()
	if info, err := list.Stat(); err != nil || !info.Mode().IsRegular() { // a pipe would never end
		return false, err
	}
	return hasID(io.LimitReader(list, maxUsers), frontEndUser, inside), nil
}

// insideID returns a user's ID in a user namespace. Each line of the map contains the first ID inside, the first ID outside,
// and the length of the range.
func insideID(idMap string, outside uint32) (uint32, bool) {
	for line := range strings.Lines(idMap) {
		var in, out, count uint64
		if n, err := fmt.Sscan(line, &in, &out, &count); n != 3 || err != nil {
			continue
		}
		if id := uint64(outside); id >= out && id-out < count {
			return uint32(in + id - out), true //nolint:gosec // the kernel's IDs have 32 bits
		}
	}
	return 0, false
}

// hasID reports whether a list in the format of passwd(5) contains the user with this ID.
func hasID(list io.Reader, user string, id uint32) bool {
	for lines := bufio.NewScanner(list); lines.Scan(); {
		if f := strings.Split(lines.Text(), ":"); len(f) > 2 && f[0] == user {
			return f[2] == strconv.FormatUint(uint64(id), 10)
		}
	}
	return false
}
