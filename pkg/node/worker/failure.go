package worker

import "github.com/keepone-ha/keepone/internal/base/fault"

// Failure is an error from a driver or a helper process, with a Code for programs and a message for operators.
type Failure = fault.Failure

// Code identifies the cause of a Failure.
type Code = fault.Code

// The codes of a Failure. Package fault describes each of them.
const (
	CodeUnknown         = fault.CodeUnknown
	CodeImageMissing    = fault.CodeImageMissing
	CodeImageEmpty      = fault.CodeImageEmpty
	CodeImageExists     = fault.CodeImageExists
	CodeImageUnfinished = fault.CodeImageUnfinished
	CodeImageFeatures   = fault.CodeImageFeatures
	CodeImageLarger     = fault.CodeImageLarger
	CodeImageCopy       = fault.CodeImageCopy
	CodeImageStranger   = fault.CodeImageStranger
	CodeEpochAhead      = fault.CodeEpochAhead
	CodeBlocklisted     = fault.CodeBlocklisted
	CodeNoCap           = fault.CodeNoCap
	CodeCephAway        = fault.CodeCephAway
	CodeCephConfig      = fault.CodeCephConfig
	CodeLease           = fault.CodeLease
	CodeTombstone       = fault.CodeTombstone
	CodeBusy            = fault.CodeBusy
	CodeFileSystem      = fault.CodeFileSystem
	CodeVolumeFull      = fault.CodeVolumeFull
	CodeContainerConfig = fault.CodeContainerConfig
	CodeContainerStart  = fault.CodeContainerStart
	CodeAddressInUse    = fault.CodeAddressInUse
	CodeRollback        = fault.CodeRollback
	CodeSnapshot        = fault.CodeSnapshot
	CodeBackupTarget    = fault.CodeBackupTarget
	CodeBackupBad       = fault.CodeBackupBad
)

// AsFailure converts an error to a Failure. The code is CodeUnknown unless err wraps a Failure.
func AsFailure(err error) *Failure { return fault.AsFailure(err) }

// HasCode reports whether err is or wraps a Failure with one of the codes.
func HasCode(err error, codes ...Code) bool { return fault.HasCode(err, codes...) }

// WithCode returns the Failure that err is or wraps if it has one of the codes, and nil otherwise.
func WithCode(err error, codes ...Code) *Failure { return fault.WithCode(err, codes...) }
