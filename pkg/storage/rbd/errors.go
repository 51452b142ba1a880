//go:build cgo

package rbd

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

func fail(code fault.Code, format string, args ...any) error {
	return &fault.Failure{Code: code, Message: fmt.Sprintf(format, args...)}
}

// errno returns the positive errno that Ceph gave, or 0.
func errno(err error) unix.Errno {
	var coded interface{ ErrorCode() int }
	if !errors.As(err, &coded) {
		return 0
	}
	code := coded.ErrorCode()
	return unix.Errno(max(code, -code))
}

// refusedByMon marks an error of a command to the monitors. They refuse a command only for the
// key's caps. OSDs also have other reasons.
type refusedByMon struct{ error }

func (r refusedByMon) Unwrap() error { return r.error }

func isRefusal(err error) bool {
	n := errno(err)
	return n == unix.EACCES || n == unix.EPERM
}

// classify converts Ceph's errno to a Failure that says what to do. nil stays nil.
func classify(err error, doing string) error {
	if err == nil {
		return nil
	}
	if isRefusal(err) {
		words := "Ceph denies this client permission; `ceph auth get` shows the capabilities of its key"
		if errors.As(err, new(refusedByMon)) {
			words = "refused: Ceph must give this key mon 'profile rbd'; `ceph auth caps` replaces all caps, so name the others too"
		}
		return fail(fault.CodeNoCap, "%s: %s", doing, words)
	}
	switch errno(err) {
	case unix.ETIMEDOUT:
		return fail(fault.CodeCephAway, "%s: Ceph did not respond in time; check `ceph status`, and whether its pool is full or at its quota: ceph df", doing)
	case unix.ESHUTDOWN:
		return fail(fault.CodeBlocklisted, "%s: this client has been cut off by Ceph's blocklist", doing)
	case unix.ENOENT:
		return fail(fault.CodeImageMissing, "%s: not found", doing)
	case unix.ENOSPC, unix.EDQUOT:
		return fail(fault.CodeVolumeFull, "%s: Ceph's pool is full", doing)
	}
	return fmt.Errorf("%s: %w", doing, err)
}
