package cephconf

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// ErrNoClient is returned if the kernel has no Ceph client, or if its module is not loaded.
var ErrNoClient = errors.New("the kernel's Ceph client (module libceph) is not loaded")

// KernelAdvice says what to do if a service requires the kernel's client, and that can't use the key.
const KernelAdvice = `set mapper = "auto" in [service.volume], or boot a kernel that supports the type (aes256k: Linux 7.0 or later)`

// errNotSupported is ENOTSUPP, a number that the kernel means to keep internal, but libceph returns.
const errNotSupported = unix.Errno(524)

// UnsupportedError is returned for a type of key that the kernel's client can't use.
type UnsupportedError struct {
	Type   KeyType
	Kernel string // as `uname -r` prints it
}

func (e *UnsupportedError) Error() string {
	if !e.Type.Known() {
		return fmt.Sprintf("keepone can't check whether Linux %s supports a Ceph key of the unknown type %s", e.Kernel, e.Type)
	}
	return fmt.Sprintf("Linux %s can't use a Ceph key of type %s", e.Kernel, e.Type)
}

// CheckKernel returns nil if the running kernel's Ceph client supports keys of the type. It returns an
// *UnsupportedError if the client does not, or if the type is unknown. Any other error leaves the question open.
// The caller loads the module rbd first, because the kernel does not load it for this check.
//
// Distributions backport new types, so the kernel's version says nothing. Instead, libceph gets a sample key to
// parse, in the same way as `rbd device map` passes the real key.
func CheckKernel(t KeyType) error { return checkKernel(t, addKey) }

func checkKernel(t KeyType, add func(payload []byte) error) error {
	if !t.Known() {
		// From Linux 7.0 on, libceph parses a key of any type, and fails only when it connects.
		return &UnsupportedError{Type: t, Kernel: kernelRelease()}
	}
	err := add(sample(t))
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENODEV): // no module has registered the key type "ceph"
		return ErrNoClient
	case errors.Is(err, errNotSupported), errors.Is(err, unix.EINVAL): // some older kernels refuse the secret's length first
		return &UnsupportedError{Type: t, Kernel: kernelRelease()}
	}
	return fmt.Errorf("check whether the kernel supports Ceph keys of type %s: add_key: %w", t, err)
}

// addKey adds a key to the keyring of the calling thread, which no other process can see, and removes it again.
func addKey(payload []byte) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	id, err := unix.AddKey("ceph", "keepone-check", payload, unix.KEY_SPEC_THREAD_KEYRING)
	if err != nil {
		return err
	}
	_, _ = unix.KeyctlInt(unix.KEYCTL_UNLINK, id, unix.KEY_SPEC_THREAD_KEYRING, 0, 0) // otherwise the next check replaces it
	return nil
}

func kernelRelease() string {
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return "(unknown version)"
	}
	return unix.ByteSliceToString(name.Release[:])
}
