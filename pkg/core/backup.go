package core

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// BackupPlace is the destination of a volume's backups. Its secrets are encrypted in State.
type BackupPlace struct {
	To           string // a directory, rbd:POOL/IMAGE or restic:REPOSITORY; its address may have a password
	PasswordFile string `json:",omitempty"` // of the restic repository
	Environment  string `json:",omitempty"` // for restic: lines NAME=VALUE, such as the keys of a store
	CephConf     string `json:",omitempty"` // of another Ceph cluster that has the image; empty: that of the service
	CephUser     string `json:",omitempty"` // without "client."; empty: keepone's
	// Key decrypts a directory: one age identity per line. Only requests contain it, never the cluster document.
	Key string `json:",omitempty" level:"21"`
}

// Image returns POOL/IMAGE if the backups are kept in an image.
func (p BackupPlace) Image() (string, bool) { return strings.CutPrefix(p.To, "rbd:") }

// Repository returns the restic repository if the backups are kept in one.
func (p BackupPlace) Repository() (string, bool) { return strings.CutPrefix(p.To, "restic:") }

// IsDirectory reports whether the backups are kept in a directory.
func (p BackupPlace) IsDirectory() bool { return strings.HasPrefix(p.To, "/") }

// String returns the place without a password.
func (p BackupPlace) String() string { return HidePasswords(p.To) }

// AddressPassword returns the byte offsets of the first password in a URL in text, as in
// https://USER:PASSWORD@HOST. Both offsets are 0 if there is none.
func AddressPassword(text string) (from, to int) {
	for at := 0; ; {
		next := strings.Index(text[at:], "://")
		if next < 0 {
			return 0, 0
		}
		at += next + len("://")
		login, _, _ := strings.Cut(text[at:], "/")
		if end := strings.IndexAny(login, " \t\r\n?#"); end >= 0 {
			login = login[:end]
		}
		if user, host := strings.IndexByte(login, ':'), strings.LastIndexByte(login, '@'); user >= 0 && user < host {
			return at + user + 1, at + host
		}
	}
}

// HiddenPassword replaces the password in a URL.
const HiddenPassword = "***"

// HidePasswords returns text with the password of each URL replaced by HiddenPassword.
func HidePasswords(text string) string {
	hidden := ""
	for {
		from, to := AddressPassword(text)
		if to == 0 {
			return hidden + text
		}
		hidden, text = hidden+text[:from]+HiddenPassword, text[to:]
	}
}

// Check returns an error if the destination is malformed, or has settings that do not apply to its kind.
func (p BackupPlace) Check() error {
	image, isImage := p.Image()
	repository, isRestic := p.Repository()
	switch {
	case isImage && !isImagePath(image):
		return fmt.Errorf("%q must be rbd:POOL/IMAGE", p)
	case isRestic && (repository == "" || !strings.HasPrefix(p.PasswordFile, "/")):
		return errors.New("a restic repository needs the full path of its password file")
	case !isImage && !isRestic && !p.IsDirectory():
		return fmt.Errorf("%q is not the full path of a directory, rbd:POOL/IMAGE or restic:REPOSITORY", p)
	case !isImage && (p.CephConf != "" || p.CephUser != ""):
		return errors.New("only rbd:POOL/IMAGE takes a Ceph configuration and user")
	case !isRestic && (p.PasswordFile != "" || p.Environment != ""):
		return errors.New("only restic:REPOSITORY takes a password file and an environment")
	case !p.IsDirectory() && p.Key != "":
		return errors.New("only a directory takes a key file")
	}
	return nil
}

// isImagePath reports whether image names a pool and an image, without a snapshot, a space or an empty component.
func isImagePath(image string) bool {
	hasEmptyComponent := strings.Contains("/"+image+"/", "//")
	return strings.Contains(image, "/") && !strings.ContainsAny(image, "@ ") && !hasEmptyComponent
}

// BackupSpec is the schedule of a service's backups.
type BackupSpec struct {
	Place     BackupPlace
	Every     time.Duration // 0: there is no schedule
	Start     time.Duration // after midnight UTC, of one backup of the day
	FullAfter int           // number of incremental backups after which the next one is full
	Keep      int           // number of full backups that are kept, with the incremental ones after each
	// Declined means that the operator wants no backups of the service. All other fields are then empty.
	Declined bool `json:",omitempty" level:"21"`
}

// clockTolerance is how far the clock of the node that has made a backup may be ahead.
const clockTolerance = 10 * time.Minute

// IsInFuture reports whether a backup's time is later than clocks that agree can explain. Its age is then unknown.
func IsInFuture(made, now time.Time) bool { return made.Round(0).After(now.Add(clockTolerance)) }

// Due reports whether a scheduled backup is due now, given the time of the last backup.
func (b BackupSpec) Due(last, now time.Time) bool {
	if b.Every <= 0 {
		return false
	}
	midnight := time.Unix(0, 0).Add(b.Start)
	return IsInFuture(last, now) || last.Before(midnight.Add(now.Sub(midnight).Truncate(b.Every)))
}

// Late reports whether the newest backup is so old that at least one was missed, or may be.
func (b BackupSpec) Late(last, now time.Time) bool {
	return b.Every > 0 && (now.Sub(last) > 2*b.Every || IsInFuture(last, now))
}

// The reasons of events about backups by schedule. State stores them, so the texts must not change.
// The first one is followed by the cause.
const (
	BackupFailed = "its backup failed: "
	BackupWorks  = "its backups work again"
)
