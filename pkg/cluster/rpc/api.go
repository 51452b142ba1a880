// Package rpc connects processes: nodes with each other over mutual TLS (Raft, node protocol and
// join on one port), operators and agents with the daemon over a Unix socket. It transports
// requests and responses without interpreting them. It has a framing of its own, because a caller must
// know whether a request was sent.
//
// The other end may run an older version. Requests and responses are therefore encoded by format1.Marshal,
// and a handler decodes its body by format1.Unmarshal, never by encoding/json.
package rpc

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Limits.
const (
	maxFrame         = 8 << 20 // the State with its whole history is smaller than 1 MiB
	handshakeTimeout = 5 * time.Second
	writeTimeout     = 5 * time.Second
	maxInFlight      = 64 // concurrent requests of one peer
)

// Code classifies errors that cross a connection.
type Code string

// The codes. Only after Unknown may the request have had an effect.
const (
	CodeRefused  Code = "refused"   // not done, and a retry would be refused too
	CodeNoQuorum Code = "no-quorum" // not done
	CodeUnknown  Code = "unknown"   // may have been done
	CodeInternal Code = "internal"  // the handler failed
	CodeTimeout  Code = "timeout"   // waited for long enough, and a retry would wait again
)

// Error is an error in a response.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

// NotSent reports whether the request certainly had no effect.
func (e *Error) NotSent() bool { return e.Code != CodeUnknown && e.Code != CodeInternal }

// Refuse returns an error with the code refused.
func Refuse(format string, args ...any) *Error {
	return &Error{Code: CodeRefused, Message: fmt.Sprintf(format, args...)}
}

// CodeOf returns the code of an Error, and internal for any other error.
func CodeOf(err error) Code {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	var u *UnreachableError
	if errors.As(err, &u) {
		return CodeNoQuorum
	}
	return CodeInternal
}

// asError converts a handler's error to an Error with its full text.
func asError(err error) *Error {
	var e *Error
	if errors.As(err, &e) {
		return &Error{Code: e.Code, Message: err.Error()}
	}
	return &Error{Code: CodeInternal, Message: err.Error()}
}

// UnreachableError says that there was no connection to a node. The request was certainly not sent.
type UnreachableError struct {
	Node core.NodeName
	Err  error
}

func (e *UnreachableError) Error() string { return fmt.Sprintf("reach node %s: %v", e.Node, e.Err) }

func (e *UnreachableError) Unwrap() error { return e.Err }

// NotSent reports that the request certainly had no effect.
func (e *UnreachableError) NotSent() bool { return true }

// frame is one message of the node protocol: a length in 4 bytes, then JSON.
type frame struct {
	ID      uint64          `json:"id"`
	Method  string          `json:"method,omitempty"`  // of a request
	Timeout time.Duration   `json:"timeout,omitempty"` // time until the caller's deadline; 0: none
	Body    json.RawMessage `json:"body,omitempty"`
	Error   *Error          `json:"error,omitempty"` // of a response
}

func writeFrame(w io.Writer, v any) error {
	body, err := format1.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode frame: %w", err)
	}
	if len(body) > maxFrame {
		return fmt.Errorf("encode frame: %d bytes are too many", len(body))
	}
	buf := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(body)), uint32(len(body)))
	if _, err := w.Write(append(buf, body...)); err != nil {
		return fmt.Errorf("write frame: %w", err)
	}
	return nil
}

// usualFrame is more than the report of a node with a hundred standalone hosts.
const usualFrame = 64 << 10

func readFrame(r io.Reader, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("read frame: %w", err)
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxFrame {
		return fmt.Errorf("read frame: %d bytes are too many", size)
	}
	// A peer that announces a large frame and sends nothing gets little memory.
	var body bytes.Buffer
	body.Grow(int(min(size, usualFrame)) + bytes.MinRead)
	_, err := io.CopyN(&body, r, int64(size))
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return fmt.Errorf("read frame: %w", err)
	}
	if err := format1.Unmarshal(body.Bytes(), v); err != nil {
		return fmt.Errorf("read frame: %w", err)
	}
	return nil
}
