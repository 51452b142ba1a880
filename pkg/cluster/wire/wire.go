// Package wire encodes the entries of Raft's log and snapshots of the State. Decoding is strict: a
// field or command that this version does not know is an error. A member that skipped it would have
// another State than the others.
//
// Format 2 has the Go names of commands and fields. Format 1 has the names in package format1. Both
// are read at any level. Entries are written in format 2, and a snapshot in the format of its level.
package wire

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Size limits. An entry may contain the whole cluster document, a snapshot also the history.
const (
	MaxEntry    = 1 << 20
	MaxSnapshot = 64 << 20
)

// version is the number of a format. Entries and snapshots are marked with it.
type version byte

const (
	version1 version = 1
	version2 version = 2
)

// versionAt returns the format of a snapshot. Until the Finalize, the node can return to the version that has written
// the previous one.
func versionAt(level int) version {
	if level < core.LevelFormat2 {
		return version1
	}
	return version2
}

func (v version) known() bool { return v == version1 || v == version2 }

// newCommand returns an empty command for a kind of this format, or false if there is none.
func (v version) newCommand(kind string) (core.Command, bool) {
	if v == version1 {
		kind = format1.GoKind(kind)
	}
	return core.NewCommand(kind)
}

func (v version) encode(value any) ([]byte, error) {
	if v == version1 {
		return format1.Marshal(value)
	}
	return json.Marshal(value)
}

func (v version) decode(b []byte, into any) error {
	if v == version1 {
		b = format1.WithGoNames(b, into)
	}
	return decodeStrict(b, into)
}

// Errors of decoding. ErrUnknownKind and ErrVersion mean that a newer version wrote the data. This
// member must then halt.
var (
	ErrUnknownKind = errors.New("unknown kind of command")
	ErrVersion     = errors.New("unknown version")
	ErrMalformed   = errors.New("malformed")
	ErrTooLarge    = errors.New("too large")
	ErrChecksum    = errors.New("checksum does not match")
)

type entry struct {
	Kind string          `json:"kind"`
	At   core.Time       `json:"at"`
	Wall time.Time       `json:"wall"`
	By   core.NodeName   `json:"by"`
	Body json.RawMessage `json:"body"`
}

type command struct {
	Kind string          `json:"kind"`
	Body json.RawMessage `json:"body"`
}

// EncodeEntry returns the entry as a version byte and JSON. The wall clock is stored in UTC.
func EncodeEntry(e core.Entry) ([]byte, error) {
	if e.Command == nil {
		return nil, fmt.Errorf("encode entry: no command: %w", ErrMalformed)
	}
	body, err := json.Marshal(e.Command)
	if err != nil {
		return nil, fmt.Errorf("encode entry %s: %w", e.Kind(), err)
	}
	out, err := json.Marshal(entry{e.Kind(), e.At, e.Wall.UTC().Round(0), e.By, body})
	if err != nil {
		return nil, fmt.Errorf("encode entry %s: %w", e.Kind(), err)
	}
	if len(out)+1 > MaxEntry {
		return nil, fmt.Errorf("encode entry %s of %d bytes: %w", e.Kind(), len(out), ErrTooLarge)
	}
	return append([]byte{byte(version2)}, out...), nil
}

// DecodeEntry returns the entry that EncodeEntry encoded. It never panics. Each error wraps one of
// this package.
func DecodeEntry(b []byte) (core.Entry, error) {
	switch {
	case len(b) > MaxEntry:
		return core.Entry{}, fmt.Errorf("decode entry of %d bytes: %w", len(b), ErrTooLarge)
	case len(b) == 0:
		return core.Entry{}, fmt.Errorf("decode entry: empty: %w", ErrMalformed)
	case !version(b[0]).known():
		return core.Entry{}, fmt.Errorf("decode entry of version %d: %w", b[0], ErrVersion)
	}
	var raw entry
	if err := decodeStrict(b[1:], &raw); err != nil {
		return core.Entry{}, fmt.Errorf("decode entry: %w", err)
	}
	c, err := decodeBody(version(b[0]), raw.Kind, raw.Body)
	if err != nil {
		return core.Entry{}, fmt.Errorf("decode entry: %w", err)
	}
	return core.Entry{At: raw.At, Wall: raw.Wall.UTC(), By: raw.By, Command: c}, nil
}

// EncodeCommand returns the command as JSON, to forward a proposal to the leader. Like each message
// between nodes it has format 1.
func EncodeCommand(c core.Command) (json.RawMessage, error) {
	if c == nil {
		return nil, fmt.Errorf("encode command: none: %w", ErrMalformed)
	}
	body, err := version1.encode(c)
	if err != nil {
		return nil, fmt.Errorf("encode command %s: %w", c.Kind(), err)
	}
	out, err := json.Marshal(command{format1.Kind(c.Kind()), body})
	if err != nil {
		return nil, fmt.Errorf("encode command %s: %w", c.Kind(), err)
	}
	if len(out) > MaxEntry {
		return nil, fmt.Errorf("encode command %s of %d bytes: %w", c.Kind(), len(out), ErrTooLarge)
	}
	return out, nil
}

// DecodeCommand returns the command that EncodeCommand encoded. It is as strict as DecodeEntry.
func DecodeCommand(b json.RawMessage) (core.Command, error) {
	if len(b) > MaxEntry {
		return nil, fmt.Errorf("decode command of %d bytes: %w", len(b), ErrTooLarge)
	}
	var raw command
	if err := decodeStrict(b, &raw); err != nil {
		return nil, fmt.Errorf("decode command: %w", err)
	}
	c, err := decodeBody(version1, raw.Kind, raw.Body)
	if err != nil {
		return nil, fmt.Errorf("decode command: %w", err)
	}
	return c, nil
}

func decodeBody(v version, kind string, body json.RawMessage) (core.Command, error) {
	c, ok := v.newCommand(kind)
	if !ok {
		return nil, fmt.Errorf("%q: %w", kind, ErrUnknownKind)
	}
	if err := v.decode(body, c); err != nil {
		return nil, fmt.Errorf("%s: %w", c.Kind(), err)
	}
	return dereference(c), nil
}

// dereference returns the command by value, so that a decoded command equals the encoded one.
func dereference(c core.Command) core.Command {
	if v := reflect.ValueOf(c); v.Kind() == reflect.Pointer {
		if plain, ok := v.Elem().Interface().(core.Command); ok {
			return plain
		}
	}
	return c
}

// decodeStrict decodes exactly one JSON object into v. Unknown fields and data after the object are
// errors.
func decodeStrict(b []byte, v any) error {
	b = bytes.TrimLeft(b, " \t\r\n")
	if len(b) == 0 || b[0] != '{' {
		return fmt.Errorf("not a JSON object: %w", ErrMalformed) // null would leave v unchanged
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("data after the end: %w", ErrMalformed)
	}
	return nil
}

// A snapshot consists of a magic word, a version byte, the SHA-256 of the JSON, and the JSON.
const (
	snapshotMagic  = "keepone-state"
	snapshotHeader = len(snapshotMagic) + 1 + sha256.Size
)

// EncodeSnapshot returns the State as a snapshot, in the format for its level.
func EncodeSnapshot(s core.State) ([]byte, error) { return encodeSnapshot(s, versionAt(s.Level)) }

func encodeSnapshot(s core.State, v version) ([]byte, error) {
	body, err := v.encode(s)
	if err != nil {
		return nil, fmt.Errorf("encode snapshot: %w", err)
	}
	if len(body)+snapshotHeader > MaxSnapshot {
		return nil, fmt.Errorf("encode snapshot of %d bytes: %w", len(body), ErrTooLarge)
	}
	sum := sha256.Sum256(body)
	out := make([]byte, 0, snapshotHeader+len(body))
	out = append(out, snapshotMagic...)
	out = append(out, byte(v))
	out = append(out, sum[:]...)
	return append(out, body...), nil
}

// DecodeSnapshot returns the State that EncodeSnapshot encoded. It never panics. Each error wraps
// one of this package.
func DecodeSnapshot(b []byte) (core.State, error) {
	switch {
	case len(b) > MaxSnapshot:
		return core.State{}, fmt.Errorf("decode snapshot of %d bytes: %w", len(b), ErrTooLarge)
	case len(b) < snapshotHeader || string(b[:len(snapshotMagic)]) != snapshotMagic:
		return core.State{}, fmt.Errorf("decode snapshot: no header: %w", ErrMalformed)
	case !version(b[len(snapshotMagic)]).known():
		return core.State{}, fmt.Errorf("decode snapshot of version %d: %w", b[len(snapshotMagic)], ErrVersion)
	}
	body := b[snapshotHeader:]
	if sum := sha256.Sum256(body); !bytes.Equal(sum[:], b[len(snapshotMagic)+1:snapshotHeader]) {
		return core.State{}, fmt.Errorf("decode snapshot: %w", ErrChecksum)
	}
	var s core.State
	if err := version(b[len(snapshotMagic)]).decode(body, &s); err != nil {
		return core.State{}, fmt.Errorf("decode snapshot: %w", err)
	}
	return s, nil
}
