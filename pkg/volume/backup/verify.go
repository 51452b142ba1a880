package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// verifyEvery is how long a backup counts as intact after it was read.
const verifyEvery = 7 * 24 * time.Hour

// Verifier reads stored backups again, and records the result in their manifests.
type Verifier struct {
	Store Source
	Now   time.Time
	All   bool // also those that are not due
	// Original returns the export of the whole snapshot from which a backup was made, or nil if the volume no longer has it.
	Original func(Backup) Export
	Begin    func(Backup)
	Progress func(Progress)
	// Failed is called if a backup can't be read, or the result can't be stored.
	Failed func(Backup, error)
}

// Run verifies the backups that are due, and returns the list with the results. A backup that can't be read has a
// Problem in that list, but is not recorded as damaged.
func (v Verifier) Run(ctx context.Context, list List) List {
	list = slices.Clone(list)
	for i, b := range list {
		if ctx.Err() != nil || !v.isDue(list, i) {
			continue
		}
		v.Begin(b)
		err := v.read(ctx, b)
		if err != nil && !errors.Is(err, ErrDamaged) {
			list[i].Problem = "it can't be read: " + core.HidePasswords(err.Error())
			v.Failed(b, err)
			continue
		}
		list[i] = b.withResult(err)
		list[i].Verified = v.Now.UTC().Truncate(time.Second)
		if err := v.Store.Update(ctx, list[i]); err != nil {
			v.Failed(b, err)
		}
	}
	return list
}

func (v Verifier) isDue(list List, i int) bool {
	b := list[i]
	switch {
	case b.Problem != b.Damage: // its files are missing
		return false
	case v.All:
		return true
	case b.SHA256 != "":
		return !v.isRecent(b.Time) && !v.isRecent(b.Verified)
	}
	// The snapshots of an image share their data, and each is a whole volume. So only the newest one is read.
	wasVerified := slices.ContainsFunc(list, func(other Backup) bool { return v.isRecent(other.Verified) })
	return i == len(list)-1 && !wasVerified && !v.isRecent(list[0].Time)
}

func (v Verifier) isRecent(t time.Time) bool {
	return v.Now.Sub(t) < verifyEvery && !core.IsInFuture(t, v.Now)
}

// read returns ErrDamaged unless a backup matches its checksum. One without a checksum must match its original.
func (v Verifier) read(ctx context.Context, b Backup) error {
	file, err := v.Store.Read(ctx, b)
	if err != nil {
		return err
	}
	original := v.Original(b)
	switch {
	case b.SHA256 == "" && original != nil:
		err = v.compare(ctx, original, file)
	case b.SHA256 == "" && b.Damage != "":
		err = ErrDamaged // nothing could refute it
	default:
		err = Check(b, file, nil, v.Progress)
	}
	return errors.Join(err, file.Close())
}

func (v Verifier) compare(ctx context.Context, original Export, file io.Reader) error {
	want := Pipe(ctx, original)
	err := Compare(want, file, func(position uint64) { v.Progress(Progress{Bytes: position, Position: position}) })
	return errors.Join(err, want.Close())
}

// withResult returns b with the result of reading it, which is nil or ErrDamaged.
func (b Backup) withResult(err error) Backup {
	b.Damage = ""
	if err != nil {
		b.Damage = core.Truncate(core.HidePasswords(err.Error()), core.MaxText)
	}
	b.Problem = b.Damage
	return b
}

// Health summarizes which backups of a service can't be restored.
type Health struct {
	Unusable     int    `json:",omitempty"` // number of such backups
	Reason       string `json:",omitempty"` // for the newest of them
	NewestIsLost bool   `json:",omitempty"`
}

// Health returns which backups can't be restored.
func (l List) Health() Health {
	var h Health
	for i := range l {
		_, err := l.Chain(i)
		h.NewestIsLost = err != nil
		if err != nil {
			h.Unusable++
			h.Reason = err.Error()
		}
	}
	return h
}
