package main

import (
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"syscall"
	"time"
	"unsafe"
)

// This file lets the front-end sleep as a threaded program with glibc does. keepone recognizes oned's sleeps by their system
// call, and ends them with a signal that glibc catches.

const glibcSignal = 33

func init() {
	if filepath.Base(os.Args[0]) == "oned" {
		runtime.LockOSThread() // the sleep of its start is in the main thread
	}
}

// signalAction is the kernel's struct sigaction.
type signalAction struct{ handler, flags, restorer, mask uintptr }

const signalSetSize = 8

// returnAtOnce is a signal handler. Go's own one would end the process, because it does not expect glibcSignal.
//
//go:nosplit
//go:norace
func returnAtOnce() {}

// catchGlibcSignal installs returnAtOnce with the flags of one of Go's own handlers.
func catchGlibcSignal() error {
	var action signalAction
	_, _, errno := syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(syscall.SIGURG), 0, uintptr(unsafe.Pointer(&action)), signalSetSize, 0, 0)
	if errno != 0 {
		return errno
	}
	action.handler = reflect.ValueOf(returnAtOnce).Pointer()
	_, _, errno = syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, glibcSignal, uintptr(unsafe.Pointer(&action)), 0, signalSetSize, 0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}

// sleepAsOned sleeps in one system call, during which only glibcSignal is not blocked.
func sleepAsOned(length time.Duration) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before := setSignalMask(^uint64(1 << (glibcSignal - 1)))
	defer setSignalMask(before)
	requested := syscall.NsecToTimespec(length.Nanoseconds())
	_ = syscall.Nanosleep(&requested, nil) // oned does not check the result either
}

// setSignalMask returns the thread's previous mask.
func setSignalMask(mask uint64) (before uint64) {
	const replace = 2 // SIG_SETMASK
	_, _, _ = syscall.RawSyscall6(syscall.SYS_RT_SIGPROCMASK, replace, uintptr(unsafe.Pointer(&mask)), uintptr(unsafe.Pointer(&before)), signalSetSize, 0, 0)
	return before
}
