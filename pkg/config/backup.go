package config

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

const timeOfDay = "15:04"

// NoBackups is the value of `to` with which a cluster document declines backups of a service.
const NoBackups = "none"

// backupSettings declares [service.backup]. The defaults keep at least a month.
func backupSettings(b *core.BackupSpec) settingTable {
	return settingTable{name: "service.backup", diffPrefix: "backup: ", settings: []setting{
		{
			key: "to", isRequired: true, example: `"/mnt/nas/keepone"`,
			field: specialField{
				is:    kindString,
				read:  func(at keyAt) { readDestination(at, b) },
				value: func() any { return formatDestination(*b) },
			},
			about: "A directory that is mounted on several nodes, `rbd:POOL/IMAGE` or `restic:REPOSITORY`. " +
				"Initialize it with `keepone volume backup SERVICE --to … --init`. " +
				"`\"none\"` declines backups, so that the status does not ask for one",
			effect: summarized,
		},
		{
			key: "password_file", example: `"/etc/keepone/restic"`,
			field:  stringField{to: &b.Place.PasswordFile, isPath: true},
			about:  "File on each node that contains the restic repository's password",
			effect: EffectAtOnce,
		},
		{
			key: "environment", example: `"B2_ACCOUNT_ID=a\nB2_ACCOUNT_KEY=b"`,
			field:  stringField{to: &b.Place.Environment, isSecret: true, check: checkEnvironment},
			about:  "Environment variables for restic, one `NAME=VALUE` per line. Sealed",
			effect: summarized,
		},
		{
			key: "ceph_conf", example: `"/etc/ceph/other.conf"`,
			field:  stringField{to: &b.Place.CephConf, isPath: true},
			about:  "Configuration file on each node, if the target image is in another Ceph cluster",
			effect: EffectAtOnce,
		},
		{
			key: "ceph_user", example: `"backup"`,
			field:  stringField{to: &b.Place.CephUser},
			about:  "User in that Ceph cluster, without `client.`",
			effect: EffectAtOnce,
		},
		{
			key: "every", example: `"6h"`,
			field:  durationField{to: &b.Every, byDefault: 24 * time.Hour, min: time.Hour},
			about:  "Interval between backups, 1 to 24 hours",
			effect: summarized,
		},
		{
			key: "start", example: `"22:30"`,
			field: specialField{
				is:    kindString,
				reset: func() { b.Start = 2 * time.Hour },
				read:  func(at keyAt) { b.Start = readTimeOfDay(at) },
				value: func() any { return formatStart(b.Start) },
			},
			about:  "Time of one of the backups, in UTC",
			effect: summarized,
		},
		{
			key: "full_after", example: "6",
			field:  intField[int]{to: &b.FullAfter, byDefault: 30, min: 0, max: 1000},
			about:  "Incremental backups between two full backups, 0 to 1000",
			effect: summarized,
		},
		{
			key: "keep", example: "4",
			field:  intField[int]{to: &b.Keep, byDefault: 2, min: 1, max: 1000},
			about:  "Full backups to keep, each with its incremental backups",
			effect: summarized,
		},
	}}
}

func readDestination(at keyAt, b *core.BackupSpec) {
	b.Place.To, _ = at.text()
	b.Declined = b.Place.To == NoBackups
	if from, to := core.AddressPassword(b.Place.To); to > 0 && b.Place.To[from:to] == core.HiddenPassword {
		at.refuse(": its password is hidden. As root, run `keepone config show --document` and edit its output instead")
	}
}

func formatDestination(b core.BackupSpec) string {
	if b.Declined {
		return NoBackups
	}
	return b.Place.String()
}

func checkEnvironment(at keyAt, text string) string {
	if problem := environmentProblem(text); problem != "" {
		at.refuse(": %s", problem)
	}
	return text
}

// readTimeOfDay returns the time since midnight.
func readTimeOfDay(at keyAt) time.Duration {
	text, ok := at.text()
	start, err := time.Parse(timeOfDay, text)
	if ok && err != nil {
		at.refuse(` is %q: it must be a time such as "02:00"`, text)
	}
	return time.Duration(start.Hour())*time.Hour + time.Duration(start.Minute())*time.Minute
}

func readBackup(s section) (spec core.BackupSpec) {
	backupSettings(&spec).read(s)
	if spec.Declined {
		refuseSchedule(s)
		return core.BackupSpec{Declined: true}
	}
	if err := spec.Place.Check(); err != nil && spec.Place.To != "" {
		s.problem("to", fmt.Sprintf("%s: %v", s.fullKey("to"), err))
	}
	return spec
}

// refuseSchedule reports each key that has no effect because backups are declined.
func refuseSchedule(s section) {
	for _, setting := range backupSettings(&core.BackupSpec{}).settings {
		if setting.key != "to" && s.has(setting.key) {
			s.problem(setting.key, fmt.Sprintf("%s has no effect with to = %q: remove it, or name a destination", s.fullKey(setting.key), NoBackups))
		}
	}
}

var variable = regexp.MustCompile(`^([A-Za-z_][A-Za-z0-9_]*)=`)

// environmentProblem returns why a plain-text environment is refused, or "". The result never quotes a value.
func environmentProblem(text string) string {
	if strings.HasPrefix(text, SealedPrefix) {
		return ""
	}
	for i, line := range strings.Split(strings.TrimSpace(text), "\n") {
		name := variable.FindStringSubmatch(strings.TrimSpace(line))
		switch {
		case strings.TrimSpace(line) == "":
		case name == nil:
			return fmt.Sprintf("line %d must be NAME=VALUE, such as AWS_ACCESS_KEY_ID=keepone", i+1)
		case strings.HasPrefix(name[1], "RESTIC_REPOSITORY"), strings.HasPrefix(name[1], "RESTIC_PASSWORD"):
			return fmt.Sprintf("%s is set by the keys to and password_file", name[1])
		}
	}
	return ""
}

// OpenPlace returns a backup destination with its secrets decrypted by open.
func OpenPlace(p core.BackupPlace, open func(sealed string) (string, error)) (core.BackupPlace, error) {
	address := secret{&value{text: p.To}, addressKey}
	if hasPassword(p.To) && strings.HasPrefix(address.password(), SealedPrefix) {
		password, err := open(address.password())
		if err != nil {
			return p, fmt.Errorf("decrypt the password of %s: %w", p, err)
		}
		p.To = address.with(password)
	}
	if strings.HasPrefix(p.Environment, SealedPrefix) {
		environment, err := open(p.Environment)
		if err != nil {
			return p, fmt.Errorf("decrypt the environment for %s: %w", p, err)
		}
		p.Environment = environment
	}
	return p, nil
}

func formatStart(d time.Duration) string { return time.Unix(0, 0).UTC().Add(d).Format(timeOfDay) }

func formatBackup(b core.BackupSpec) string {
	if b == (core.BackupSpec{}) {
		return ""
	}
	if b.Declined {
		return "declined"
	}
	return fmt.Sprintf("to %s every %s from %s UTC, %d full with %d incremental ones", b.Place, phrase.DurationSetting(b.Every), formatStart(b.Start), b.Keep, b.FullAfter)
}
