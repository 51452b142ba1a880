package release

import (
	"errors"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// refuseIoctl makes each ioctl of the calling thread fail. The goroutine must not unlock the
// thread, so that the thread ends with it.
func refuseIoctl() error {
	runtime.LockOSThread()
	const callNumber = 0 // in struct seccomp_data
	rules := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: callNumber},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_IOCTL, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(rules)), Filter: &rules[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)), 0, 0)
}

// TestFindLinkLoadsNoModule: links are found without an ioctl. For a missing link, an ioctl makes
// the kernel run modprobe.
func TestFindLinkLoadsNoModule(t *testing.T) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := refuseIoctl(); err != nil {
			t.Errorf("refuse ioctl: %v", err)
			return
		}
		if _, err := unix.IoctlGetInt(0, unix.TIOCGPGRP); !errors.Is(err, unix.EPERM) {
			t.Errorf("an ioctl is not refused: %v", err)
		}
		for name, want := range map[string]bool{"lo": true, "ko-missing": false} {
			if index, err := (netLinks{}).Find(name); err != nil || (index > 0) != want {
				t.Errorf("%s: index %d, %v", name, index, err)
			}
		}
	}()
	<-done
}
