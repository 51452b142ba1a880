package config

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The defaults of a backup schedule. They keep at least a month.
const (
	defaultBackupEvery = 24 * time.Hour
	defaultBackupStart = "02:00"
	defaultFullAfter   = 30
	defaultBackupsKept = 2

	timeOfDay = "15:04"
)

// NoBackups is the value of `to` with which a cluster document declines backups of a service.
const NoBackups = "none"

var backupSettings = settingTable[core.BackupSpec]{name: "service.backup", diffPrefix: "backup: ", settings: []setting[core.BackupSpec]{
	{
		key: "to", kind: kindString, byDefault: isRequired, example: `"/mnt/nas/keepone"`,
		about: "A directory that is mounted on several nodes, `rbd:POOL/IMAGE` or `restic:REPOSITORY`. " +
			"Initialize it with `keepone volume backup SERVICE --to … --init`. " +
			"`\"none\"` declines backups, so that the status does not ask for one",
		value: func(b core.BackupSpec) any {
			if b.Declined {
				return NoBackups
			}
			return b.Place.String()
		},
		effect: summarized,
	},
	{
		key: "password_file", kind: kindPath, byDefault: isNone, example: `"/etc/keepone/restic"`,
		about:  "File on each node that contains the restic repository's password",
		value:  func(b core.BackupSpec) any { return b.Place.PasswordFile },
		effect: EffectAtOnce,
	},
	{
		key: "environment", kind: kindString, byDefault: isNone, example: `"B2_ACCOUNT_ID=a\nB2_ACCOUNT_KEY=b"`,
		about:  "Environment variables for restic, one `NAME=VALUE` per line. Sealed",
		value:  func(b core.BackupSpec) any { return sensitive(b.Place.Environment) },
		effect: summarized,
	},
	{
		key: "ceph_conf", kind: kindPath, byDefault: isNone, example: `"/etc/ceph/other.conf"`,
		about:  "Configuration file on each node, if the target image is in another Ceph cluster",
		value:  func(b core.BackupSpec) any { return b.Place.CephConf },
		effect: EffectAtOnce,
	},
	{
		key: "ceph_user", kind: kindString, byDefault: isNone, example: `"backup"`,
		about:  "User in that Ceph cluster, without `client.`",
		value:  func(b core.BackupSpec) any { return b.Place.CephUser },
		effect: EffectAtOnce,
	},
	{
		key: "every", kind: kindDuration, example: `"6h"`,
		about:  "Interval between backups, 1 to 24 hours",
		value:  func(b core.BackupSpec) any { return ifScheduled(b, b.Every) },
		effect: summarized,
	},
	{
		key: "start", kind: kindString, example: `"22:30"`,
		about:  "Time of one of the backups, in UTC",
		value:  func(b core.BackupSpec) any { return ifScheduled(b, formatStart(b.Start)) },
		effect: summarized,
	},
	{
		key: "full_after", kind: kindNumber, example: "6",
		about:  "Incremental backups between two full backups, 0 to 1000",
		value:  func(b core.BackupSpec) any { return ifScheduled(b, b.FullAfter) },
		effect: summarized,
	},
	{
		key: "keep", kind: kindNumber, example: "4",
		about:  "Full backups to keep, each with its incremental backups",
		value:  func(b core.BackupSpec) any { return ifScheduled(b, b.Keep) },
		effect: summarized,
	},
}}

// ifScheduled returns a value of the schedule, or nil if backups are declined.
func ifScheduled(b core.BackupSpec, value any) any {
	if b.Declined {
		return nil
	}
	return value
}

func readBackup(s section) core.BackupSpec {
	spec := core.BackupSpec{
		Place: core.BackupPlace{
			To:           s.required("to", "/mnt/nas/keepone"),
			PasswordFile: s.str("password_file", ""),
			Environment:  s.str("environment", ""),
			CephConf:     s.str("ceph_conf", ""),
			CephUser:     s.str("ceph_user", ""),
		},
		Every:     s.duration("every", defaultBackupEvery),
		FullAfter: s.number("full_after", defaultFullAfter, 0, 1000),
		Keep:      s.number("keep", defaultBackupsKept, 1, 1000),
	}
	text := s.str("start", defaultBackupStart)
	if spec.Place.To == NoBackups {
		refuseSchedule(s)
		return core.BackupSpec{Declined: true}
	}
	if err := spec.Place.Check(); err != nil && spec.Place.To != "" {
		s.problem("to", fmt.Sprintf("%s: %v", s.fullKey("to"), err))
	}
	if from, to := core.AddressPassword(spec.Place.To); to > 0 && spec.Place.To[from:to] == core.HiddenPassword {
		s.problem("to", s.fullKey("to")+": its password is hidden. As root, run `keepone config show --document` and edit its output instead")
	}
	if problem := environmentProblem(spec.Place.Environment); problem != "" {
		s.problem("environment", s.fullKey("environment")+": "+problem)
	}
	if spec.Every < time.Hour {
		s.problem("every", fmt.Sprintf("%s is %s: it must be at least 1h", s.fullKey("every"), phrase.DurationSetting(spec.Every)))
	}
	start, err := time.Parse(timeOfDay, text)
	if err != nil {
		s.problem("start", fmt.Sprintf("%s is %q: it must be a time such as \"02:00\"", s.fullKey("start"), text))
	}
	spec.Start = time.Duration(start.Hour())*time.Hour + time.Duration(start.Minute())*time.Minute
	return spec
}

// refuseSchedule reports each key that has no effect because backups are declined.
func refuseSchedule(s section) {
	for _, setting := range backupSettings.settings {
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
