// Package rollback defines the rules by which a volume is rolled back to a snapshot. Ceph's images, LUNs and the
// simulator use it.
//
// An order in the image's metadata names the snapshot. The next holder executes it before it maps the image. Once
// a holder has begun, the image has parts of two states, and each later holder continues.
package rollback

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Image is an image and its snapshots.
type Image interface {
	// Order returns the order in the image's metadata, or "" if there is none.
	Order(ctx context.Context) (string, error)
	// Replace stores the rollback request is if the stored one still equals was. Otherwise it fails with CodeBusy.
	// An empty string removes the request.
	Replace(ctx context.Context, was, is string) error
	// Snapshots returns the image's snapshots, the oldest first.
	Snapshots(ctx context.Context) ([]ceph.Snapshot, error)
	// Keep takes a snapshot of the present state. No other client writes to the image.
	Keep(ctx context.Context, name string) error
	// Restore restores the image's objects from the snapshot, skipping the first `done` objects. It calls save
	// with the number of restored objects periodically, and when it is interrupted.
	Restore(ctx context.Context, to ceph.Snapshot, done uint64, save func(done uint64) error) error
}

// pending is the order of an image.
type pending struct {
	storage.Rollback
	text  string // as it is stored; empty if there is none
	begun bool   // a holder has begun to carry it out
	all   []ceph.Snapshot
}

func readPending(ctx context.Context, img Image) (p pending, err error) {
	p.text, err = img.Order(ctx)
	if err != nil || p.text == "" {
		return p, err
	}
	if err := json.Unmarshal([]byte(p.text), &p.Rollback); err != nil {
		return p, fail(fault.CodeRollback, "the volume's metadata contains %q, which is not a valid rollback request: %v", p.text, err)
	}
	if p.all, err = img.Snapshots(ctx); err != nil {
		return p, err
	}
	saved, ok := ceph.FindSnapshot(p.all, p.Saved)
	p.begun = p.Begun || (ok && saved.Own)
	return p, nil
}

// Order makes the next holder roll the image back to a snapshot, and keep the state before as another one. It
// replaces a request that no holder has begun to execute.
func Order(ctx context.Context, img Image, to, saved string) error {
	before, err := readPending(ctx, img)
	if err != nil {
		return err
	}
	if before.begun {
		return fail(fault.CodeBusy, "the volume is being rolled back to %s", before.Name)
	}
	all, err := img.Snapshots(ctx)
	if err != nil {
		return err
	}
	target, ok := ceph.FindSnapshot(all, to)
	if !ok {
		return fail(fault.CodeSnapshot, "the volume has no snapshot %q", to)
	}
	return replace(ctx, img, before.text, storage.Rollback{To: target.ID, Name: to, Saved: saved})
}

// Check returns a failure with CodeRollback if the image must be rolled back before it is used. It ignores a
// stored request that no holder has begun, unless requested is true. It must not remove that request, because the
// cluster may be about to commit it.
func Check(ctx context.Context, img Image, requested bool) error {
	p, err := readPending(ctx, img)
	switch {
	case err != nil || p.text == "":
		return err
	case !p.begun && !requested:
		return nil
	}
	return fail(fault.CodeRollback, "the volume has to be rolled back to %s first", p.Name)
}

// MayKeep returns the stored rollback request, and an error if the image must not get a snapshot now. A snapshot
// of an image that is partly rolled back would mix two states.
func MayKeep(ctx context.Context, img Image) (order string, err error) {
	p, err := readPending(ctx, img)
	if err == nil && p.begun {
		err = fail(fault.CodeSnapshot, "the volume is being rolled back to %s, and a snapshot would mix two states: repeat this when the service has started", p.Name)
	}
	return p.text, err
}

// MayRemove returns an error if a rollback that has begun needs the snapshot.
func MayRemove(ctx context.Context, img Image, s ceph.Snapshot) error {
	p, err := readPending(ctx, img)
	if err != nil {
		return err
	}
	// I8: a volume that is partly rolled back can only be completed from the target, or undone from the saved state.
	isNeeded := s.ID == p.To || s.Name == p.Saved
	if p.begun && isNeeded {
		return fail(fault.CodeSnapshot, "the volume is being rolled back, and needs snapshot %s: wait until the service has started", s.Name)
	}
	return nil
}

// Carry executes the rollback request of an image whose lock the caller holds. After an interruption at any point,
// the next call resumes it. If the snapshot has been removed since the request, note describes what was done
// instead.
func Carry(ctx context.Context, img Image) (note string, err error) {
	p, err := readPending(ctx, img)
	if err != nil || p.text == "" {
		return "", err
	}
	at := slices.IndexFunc(p.all, func(s ceph.Snapshot) bool { return s.ID == p.To })
	switch {
	case at < 0 && !p.begun:
		return fmt.Sprintf("snapshot %s has been removed: the volume is not rolled back", p.Name), img.Replace(ctx, p.text, "")
	case at < 0:
		note = fmt.Sprintf("snapshot %s has been removed: restoring the volume to its state before the rollback", p.Name)
		at = slices.IndexFunc(p.all, func(s ceph.Snapshot) bool { return s.Own && s.Name == p.Saved })
	case !p.begun:
		if err := img.Keep(ctx, p.Saved); err != nil {
			return "", err
		}
	}
	if at < 0 {
		return "", fail(fault.CodeRollback, "the volume is only partly rolled back, and snapshots %s and %s have been removed: restore it from a backup", p.Name, p.Saved)
	}
	to := p.all[at]
	if to.ID != p.To { // what was done for the other snapshot has to be undone
		p.To = to.ID
		p.Name = to.Name
		p.Done = 0
	}
	p.Rollback.Begun = true
	save := func(done uint64) error {
		p.Done = done
		was := p.text
		if p.text, err = encode(p.Rollback); err != nil {
			return err
		}
		return img.Replace(ctx, was, p.text)
	}
	if err := save(p.Done); err != nil {
		return "", err
	}
	if err := img.Restore(ctx, to, p.Done, save); err != nil {
		return "", err
	}
	return note, img.Replace(ctx, p.text, "")
}

func replace(ctx context.Context, img Image, was string, order storage.Rollback) error {
	text, err := encode(order)
	if err != nil {
		return err
	}
	return img.Replace(ctx, was, text)
}

func encode(order storage.Rollback) (string, error) {
	text, err := json.Marshal(order)
	if err != nil {
		return "", fmt.Errorf("encode rollback request: %w", err)
	}
	return string(text), nil
}

func fail(code fault.Code, format string, args ...any) *fault.Failure {
	return &fault.Failure{Code: code, Message: fmt.Sprintf(format, args...)}
}
