package core

import (
	"strings"
	"testing"
	"time"
)

func TestBackupPlace(t *testing.T) {
	for _, c := range []struct {
		place BackupPlace
		want  string // part of the error; empty: it is valid
	}{
		{BackupPlace{To: "/mnt/nas"}, ""},
		{BackupPlace{To: "rbd:pool/one"}, ""},
		{BackupPlace{To: "rbd:pool/space/one", CephConf: "/etc/ceph/other.conf", CephUser: "backup"}, ""},
		{BackupPlace{To: "restic:sftp:root@host:/repo", PasswordFile: "/etc/keepone/restic"}, ""},
		{BackupPlace{}, "full path"},
		{BackupPlace{To: "nas"}, "full path"},
		{BackupPlace{To: "rbd:one"}, "rbd:POOL/IMAGE"},
		{BackupPlace{To: "rbd:/one"}, "rbd:POOL/IMAGE"},
		{BackupPlace{To: "rbd:pool/one@monday"}, "rbd:POOL/IMAGE"},
		{BackupPlace{To: "restic:/repo"}, "password file"},
		{BackupPlace{To: "restic:/repo", PasswordFile: "secret"}, "password file"},
		{BackupPlace{To: "/mnt/nas", PasswordFile: "/secret"}, "only restic"},
		{BackupPlace{To: "/mnt/nas", CephUser: "backup"}, "only rbd"},
	} {
		if err := c.place.Check(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c.place, err)
		}
	}
}

func TestHidePasswords(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "no address: a@b": "no address: a@b", "https://nas:8000/one": "https://nas:8000/one", "sftp://root@nas/one": "sftp://root@nas/one",
		"use restic:rest:https://keepone:a:b@c@nas:8000/one: https://x:y@z": "use restic:rest:https://keepone:***@nas:8000/one: https://x:***@z",
		"https://nas:80 mail to a@b":                                        "https://nas:80 mail to a@b", "https://nas/a:b@c": "https://nas/a:b@c", "https://:token@nas": "https://:***@nas", "://": "://",
	} {
		if got := HidePasswords(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// TestBackupDue: a backup is due once for each of the day's times, however many were missed.
func TestBackupDue(t *testing.T) {
	at := func(text string) time.Time {
		moment, err := time.Parse(time.DateTime, text)
		if err != nil {
			t.Fatal(err)
		}
		return moment
	}
	nightly := BackupSpec{Every: 24 * time.Hour, Start: 2 * time.Hour}
	often := BackupSpec{Every: 6 * time.Hour, Start: 2 * time.Hour}
	for _, c := range []struct {
		spec      BackupSpec
		last, now string
		due, late bool
	}{
		{nightly, "2026-01-01 02:00:10", "2026-01-02 01:59:59", false, false},
		{nightly, "2026-01-01 02:00:10", "2026-01-02 02:00:00", true, false},
		{nightly, "2026-01-01 15:00:00", "2026-01-02 02:00:00", true, false},
		{nightly, "2026-01-01 02:00:10", "2026-01-03 02:00:11", true, true},
		{often, "2026-01-01 02:00:10", "2026-01-01 07:59:59", false, false},
		{often, "2026-01-01 02:00:10", "2026-01-01 08:00:00", true, false},
		{nightly, "2027-01-01 02:00:10", "2026-01-01 03:00:00", true, true},
		{nightly, "2026-01-01 02:01:00", "2026-01-01 02:00:30", false, false},
		{BackupSpec{}, "2026-01-01 02:00:10", "2027-01-01 08:00:00", false, false},
	} {
		if due, late := c.spec.Due(at(c.last), at(c.now)), c.spec.Late(at(c.last), at(c.now)); due != c.due || late != c.late {
			t.Errorf("every %s, last %s, now %s: due %t, late %t", c.spec.Every, c.last, c.now, due, late)
		}
	}
	if !nightly.Due(time.Time{}, at("2026-01-01 00:00:00")) {
		t.Error("the first one is not due")
	}
}

func TestBackupPlaceRefusesSettingsThatItWouldIgnore(t *testing.T) {
	for name, place := range map[string]BackupPlace{
		"restic without a repository":     {To: "restic:", PasswordFile: "/etc/password"},
		"a directory with a Ceph cluster": {To: "/backups", CephConf: "/etc/ceph/other.conf"},
		"an image with an environment":    {To: "rbd:pool/image", Environment: "KEY=1"},
	} {
		if place.Check() == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
