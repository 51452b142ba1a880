package ipmi

import (
	"errors"
	"fmt"
)

// status is why the BMC refused a message of the login (IPMI 2.0 table 13-15).
type status byte

func (s status) Error() string { return fmt.Sprintf("status %#02x at login", byte(s)) }

func (s status) cause() error {
	switch s {
	case 0x01, 0x0B: // no resources for a session, or for one of that role
		return ErrBusy
	case 0x02, 0x08: // the session is unknown, or not active: the BMC has dropped it
		return ErrBusy
	case 0x03, 0x04, 0x05, 0x06, 0x07, 0x10, 0x11: // an algorithm that it does not have, or not with the others
		return ErrCipher
	case 0x09, 0x0A: // the role or privilege is unknown, or not this user's
		return ErrPrivilege
	case 0x0C, 0x0D, 0x0E, 0x0F: // the name's length, the name, the GUID, or the signature with the password
		return ErrPassword
	}
	return ErrParameter // 0x12, and codes that are not in the standard
}

// refusal is the completion code of a command that was not executed (IPMI 2.0 table 5-2).
type refusal byte

func (r refusal) Error() string { return fmt.Sprintf("completion code %#02x", byte(r)) }

func (r refusal) cause() error {
	switch r {
	case 0xC0, 0xC3, 0xCE, 0xCF: // busy; it took too long; no response could be given, or not to a repeated question
		return ErrBusy
	case 0xD0, 0xD1, 0xD2: // its records or its firmware are being updated; it is starting
		return ErrBusy
	case 0xD4:
		return ErrPrivilege
	}
	return ErrRefused
}

// refused returns the completion code of a command that the BMC did not execute.
func refused(err error) (code refusal, ok bool) {
	ok = errors.As(err, &code)
	return code, ok
}

// refusedLogin returns the status with which the BMC refused a login.
func refusedLogin(err error) (code status, ok bool) {
	ok = errors.As(err, &code)
	return code, ok
}

// retryable reports whether the same request may succeed later, or on a new session.
func retryable(err error) bool { return errors.Is(err, ErrUnreachable) || errors.Is(err, ErrBusy) }
