package adopt

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
)

// TestFollow reads the progress of rsync 3.5.0, which overwrites its line.
func TestFollow(t *testing.T) {
	var seen []Progress
	c := copier{report: func(p Progress) {
		p.Left = 0 // by the clock
		seen = append(seen, p)
	}}
	c.follow(strings.NewReader("\r         32,768   0%    0.00kB/s    0:00:00  \r     62,324,736  33%   57.29MB/s    0:00:02  " +
		"\r    125,829,120  66%   59.48MB/s    0:00:02 (xfr#2, to-chk=1/4)\r    188,743,680 100%   59.20MB/s    0:00:03 (xfr#3, to-chk=0/4)\n"))
	if len(seen) != 4 || seen[1] != (Progress{Bytes: 62324736, Percent: 33, Rate: "57.29MB/s"}) || seen[3].Percent != 100 {
		t.Errorf("%+v", seen)
	}
}

// TestCanUpdateInPlace: an old sender refuses --sparse with --inplace, and an old receiver keeps the
// end of a file whose end became zeros.
func TestCanUpdateInPlace(t *testing.T) {
	const current = "rsync  version 3.4.1  protocol version 32"
	for _, c := range []struct {
		sender, receiver string
		want             bool
	}{
		{current, current, true},
		{"rsync  version 3.1.3  protocol version 31", "rsync  version 3.3.0  protocol version 31", true},
		{"rsync  version v3.2.3  protocol version 31", current, true},
		{"rsync  version 3.1.2  protocol version 31", current, false},
		{current, "rsync  version 3.2.7  protocol version 32", false},
		{current, "", false},
		{"", current, false},
	} {
		if got := canUpdateInPlace(c.sender, c.receiver); got != c.want {
			t.Errorf("from %q to %q: %v", c.sender, c.receiver, got)
		}
	}
}

// localSSH runs rsync's other side here, on the folder $OLD instead of the root.
const localSSH = `#!/bin/sh
while [ "$1" != rsync ]; do shift; done
last=$#
for word in "$@"; do
	shift
	[ $last -gt 1 ] || word=$OLD/
	last=$((last - 1))
	set -- "$@" "$word"
done
exec "$@"
`

// TestZerosAtTheEnd copies a file a second time after its end became zeros, with the rsync of this
// machine.
func TestZerosAtTheEnd(t *testing.T) {
	own, err := ownRsync(t.Context())
	if err != nil {
		t.Skip("rsync is not installed:", err)
	}
	dir := t.TempDir()
	old, volume, rules := filepath.Join(dir, "old"), filepath.Join(dir, "volume"), filepath.Join(dir, "rules")
	random := make([]byte, 1<<20)
	_, _ = rand.Read(random) // never fails
	if err := errors.Join(
		os.MkdirAll(old, 0o755), os.MkdirAll(volume, 0o755), os.MkdirAll(filepath.Join(dir, "bin"), 0o755),
		os.WriteFile(filepath.Join(dir, "bin/ssh"), []byte(localSSH), 0o755), os.WriteFile(rules, nil, 0o600),
		os.WriteFile(filepath.Join(old, "one.db"), random, 0o600),
	); err != nil {
		t.Fatal(err)
	}
	t.Setenv("OLD", old)
	t.Setenv("PATH", filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	c := copier{machine: Machine{Target: "root@old", Dir: dir}, rules: rules, inPlace: canUpdateInPlace(own, own), report: func(Progress) {}}
	for range 2 {
		if err := errors.Join(c.pass(t.Context(), volume, true), forceComparison(volume, time.Time{}, time.Time{})); err != nil {
			t.Fatal(err)
		}
		clear(random[768<<10:])
		if err := os.WriteFile(filepath.Join(old, "one.db"), random, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	copied, err := os.ReadFile(filepath.Join(volume, "one.db"))
	if err != nil || !bytes.Equal(copied, random) {
		t.Errorf("%s with --inplace %v: the copy differs, %v", own, c.inPlace, err)
	}
}

func TestPassError(t *testing.T) {
	exit := func(code string) error { return exec.CommandContext(t.Context(), "sh", "-c", "exit "+code).Run() }
	for _, c := range []struct {
		name, code, messages string
		strict               bool
		want                 error // nil: the pass counts
	}{
		{"complete", "0", "", true, nil},
		{"files vanished", "24", "file has vanished", true, nil},
		{"a file was not read while the front-end runs", "23", "rsync: read errors", false, nil},
		{"a file was not read in the last copy", "23", "rsync: read errors", true, errAny},
		{"full", "11", "rsync: write failed: No space left on device (28)", false, ErrFull},
		{"connection lost", "12", "rsync: connection unexpectedly closed", false, ErrUnreachable},
		{"ssh refused", "255", "Permission denied", false, ErrUnreachable},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := passError(t.Context(), exit(c.code), c.messages, c.strict)
			if (err == nil) != (c.want == nil) || c.want != nil && c.want != errAny && !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(ErrState)
	if err := passError(ctx, exit("20"), "", true); !errors.Is(err, ErrState) {
		t.Errorf("the cause is missing: %v", err)
	}
}

var errAny = errors.New("any")

// TestDistrust checks which files the next pass compares again: those that may have changed while
// they were read, and those that were written right before a power cut.
func TestDistrust(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	old := filepath.Join(dir, "old")
	busy := filepath.Join(dir, "busy")
	for path, changed := range map[string]time.Time{old: now.Add(-time.Hour), busy: now.Add(-time.Minute)} {
		if err := errors.Join(os.WriteFile(path, []byte("x"), 0o600), os.Chtimes(path, changed, changed)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("/nowhere", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	trusted := func(path string) bool {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		return info.ModTime().Unix() != 1
	}
	if err := forceComparison(dir, now.Add(-2*time.Minute), now.Add(time.Hour)); err != nil || !trusted(old) || trusted(busy) {
		t.Errorf("after a pass: %v, old %v, busy %v", err, trusted(old), trusted(busy))
	}
	if err := forceComparison(dir, now, now.Add(-time.Minute)); err != nil || trusted(old) {
		t.Errorf("after a power cut: %v, old %v", err, trusted(old))
	}
}

// TestUnknownCopy: a copy that an older keepone began may have files with an old end. All of them are
// compared again.
func TestUnknownCopy(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, recordFile), []byte(`{"Step": "copying", "Written": "2026-01-02T03:04:05Z"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	record, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	old := Adoption{Record: record, Dir: dir}
	if got := old.complete(); !got.IsZero() {
		t.Errorf("files until %s are trusted", got)
	}
	if err := old.Begin(); err != nil || old.complete() != record.Written {
		t.Errorf("a new copy is trusted until %s: %v", old.complete(), err)
	}
}

// TestHoldMount refuses a folder on which nothing is mounted: its sync would not reach the volume.
func TestHoldMount(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mnt")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := holdMount(dir); err == nil || !strings.Contains(err.Error(), "no longer mounted") {
		t.Errorf("%v", err)
	}
}

// TestFurnish prepares a copy whose links lead out of the volume. They are replaced, not followed.
func TestFurnish(t *testing.T) {
	volume, outside := t.TempDir(), t.TempDir()
	if err := errors.Join(
		os.MkdirAll(filepath.Join(volume, "rootfs/etc/systemd/system"), 0o755),
		os.MkdirAll(filepath.Join(volume, "rootfs/root/.ssh"), 0o700),
		os.WriteFile(filepath.Join(volume, "rootfs/root/.ssh/authorized_keys"), []byte("A operator\nB keepone-adopt-1a\n"), 0o600),
		os.WriteFile(filepath.Join(outside, "resolv.conf"), []byte("mine"), 0o600),
		os.Symlink(filepath.Join(outside, "resolv.conf"), filepath.Join(volume, "rootfs/etc/resolv.conf")),
	); err != nil {
		t.Fatal(err)
	}
	f := readFront(t, "0:31 / /var/lib/one/datastores/1 rw,relatime shared:2 - nfs4 nas:/images rw", "254:1 /srv/images /var/lib/one/datastores/1 rw - ext4 /dev/vda1 rw")
	for range 2 { // an adoption may be continued
		if err := errors.Join(writeContainerFiles(volume, f, MakePlan(f, serviceAt("10.77.0.51/24"), false)), forgetKey(volume, "/root", "1a")); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{
		volume + "/rootfs/etc/resolv.conf":            f.Resolver,
		volume + "/rootfs/root/.ssh/authorized_keys":  "A operator\n",
		volume + "/rootfs/etc/fstab":                  fstab,
		volume + "/rootfs" + faststart.Boot()[1].Path: string(faststart.Boot()[1].Text),
		outside + "/resolv.conf":                      "mine",
	} {
		if text, err := os.ReadFile(path); err != nil || string(text) != want {
			t.Errorf("%s: %q, %v", path, text, err)
		}
	}
	config, err := os.ReadFile(filepath.Join(volume, "config"))
	if err != nil || !strings.Contains(string(config), "\nlxc.mount.entry = srv/images var/lib/one/datastores/1 none bind,relative,create=dir 0 0\n") {
		t.Errorf("the second place of a folder is not mounted: %v\n%s", err, config)
	}
	if to, err := os.Readlink(volume + "/rootfs/etc/systemd/system/networking.service"); to != "/dev/null" {
		t.Errorf("the network configuration is not masked: %q, %v", to, err)
	}
}

// A cloud image of Ubuntu has its own name only from systemd-resolved.
func TestUnlistedNameIsAddedToHosts(t *testing.T) {
	const before = "127.0.0.1 localhost"
	for section, want := range map[string]string{
		"== unlisted name\n":      before,
		"== unlisted name\nold\n": before + "\n# Added by keepone adopt, because oned must be able to resolve its own name.\n127.0.1.1 old\n",
	} {
		volume := t.TempDir()
		hosts := filepath.Join(volume, "rootfs/etc/hosts")
		if err := errors.Join(os.MkdirAll(filepath.Dir(hosts), 0o755), os.WriteFile(hosts, []byte(before), 0o644)); err != nil {
			t.Fatal(err)
		}
		f := readFront(t, "== resolver\n", section+"== resolver\n")
		if err := addOwnName(volume, MakePlan(f, serviceAt("10.77.0.51/24"), false).ownName); err != nil {
			t.Fatal(err)
		}
		if text, err := os.ReadFile(hosts); err != nil || string(text) != want {
			t.Errorf("%q: /etc/hosts is %q, want %q: %v", section, text, want, err)
		}
	}
}
