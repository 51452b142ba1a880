// Package fault defines the error that drivers return and that helper processes send to the daemon.
// Packages above the drivers use it through the aliases in node/helper.
package fault

import (
	"errors"
	"slices"
)

// Failure is an error from a helper process: what is wrong, where, and what to do.
type Failure struct {
	Code    Code
	Message string
}

func (f *Failure) Error() string { return f.Message }

// Code identifies the cause of a Failure for programs.
type Code string

// The codes.
const (
	CodeUnknown         Code = "unknown" // timed out or lost: it may have happened
	CodeImageMissing    Code = "image-missing"
	CodeImageEmpty      Code = "image-empty"      // size 0
	CodeImageExists     Code = "image-exists"     // asked to create an existing image
	CodeImageUnfinished Code = "image-unfinished" // being created, or that was interrupted
	CodeImageFeatures   Code = "image-features"   // exclusive-lock is not enabled
	CodeImageLarger     Code = "image-larger"     // the image is larger than the size that was asked for
	CodeImageCopy       Code = "image-copy"       // the image is a copy and accepts no writes
	CodeImageStranger   Code = "image-stranger"   // an owner or watcher that is not of this cluster
	CodeEpochAhead      Code = "epoch-ahead"      // the image has a higher epoch than the grant (I2)
	CodeBlocklisted     Code = "blocklisted"      // this client has been cut off
	CodeNoCap           Code = "no-cap"           // the key lacks a permission that a takeover needs
	CodeCephAway        Code = "ceph-away"        // no response in time
	CodeCephConfig      Code = "ceph-config"      // a setting of Ceph that makes takeover unsafe
	CodeLease           Code = "lease"            // no live lease for this epoch
	CodeTombstone       Code = "tombstone"        // stopped meanwhile
	CodeBusy            Code = "busy"             // another activation has the lock
	CodeFileSystem      Code = "filesystem"       // fsck or mount
	CodeVolumeFull      Code = "volume-full"
	CodeContainerConfig Code = "container-config" // configuration missing or wrong
	CodeContainerStart  Code = "container-start"
	CodeAddressInUse    Code = "address-in-use" // another host responds for the service's address
	CodeRollback        Code = "rollback"       // the image has to be rolled back before it is mapped
	CodeSnapshot        Code = "snapshot"       // there is no such snapshot, or there is one already, or it must stay
	CodeBackupTarget    Code = "backup-target"  // of the place for backups; earlier backups are unchanged
	CodeBackupBad       Code = "backup-bad"     // a backup is missing or damaged
)

// AsFailure returns a Failure with the whole message of err. Its code is that of the Failure that err
// wraps, or CodeUnknown if there is none.
func AsFailure(err error) *Failure {
	var failure *Failure
	if errors.As(err, &failure) {
		return &Failure{Code: failure.Code, Message: err.Error()}
	}
	return &Failure{Code: CodeUnknown, Message: err.Error()}
}

// WithCode returns the Failure that err is or wraps if it has one of the codes, and nil otherwise. An error
// that wraps no Failure has no code, not even CodeUnknown.
func WithCode(err error, codes ...Code) *Failure {
	failure, ok := errors.AsType[*Failure](err)
	if !ok || !slices.Contains(codes, failure.Code) {
		return nil
	}
	return failure
}

// HasCode reports whether WithCode finds a Failure.
func HasCode(err error, codes ...Code) bool { return WithCode(err, codes...) != nil }
