package libvirt

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Lines that libvirt 9.0 has logged.
const (
	logStart     = "2027-01-04 08:58:23.501+0000: starting up libvirt version: 9.0.0, package: 9.0.0-4+deb12u2 (Debian), qemu version: 7.2.0, hostname: n1\n-msg timestamp=on\n"
	logCrash     = "2027-01-04 08:58:28.561+0000: shutting down, reason=crashed\n"
	logFailure   = "2027-01-04 08:58:40.002+0000: shutting down, reason=failed\n"
	logDestroyed = "2027-01-04T08:58:28.360415Z qemu-system-x86_64: terminating on signal 15 from pid 565 (libvirtd)\n" +
		"2027-01-04 08:58:50.561+0000: shutting down, reason=destroyed\n"
	logShutdown = "2027-01-04 08:58:59.573+0000: shutting down, reason=shutdown\n"
)

var crashTime = time.Date(2027, 1, 4, 8, 58, 28, 561e6, time.UTC)

func TestReasonsInALog(t *testing.T) {
	for name, c := range map[string]struct {
		log  string
		want Sequel // empty: no crash
	}{
		"it runs":                     {logStart, ""},
		"killed":                      {logStart + logCrash, StillDown},
		"killed within a line":        {logStart + "qemu: warn" + logCrash, StillDown},
		"shut down from inside":       {logStart + logShutdown, ""},
		"destroyed":                   {logStart + logDestroyed, ""},
		"no reason":                   {logStart + "2027-01-04 08:58:59.573+0000: shutting down\n", ""},
		"a new reason":                {logStart + strings.Replace(logCrash, "crashed", "crashed-softly", 1), ""},
		"restarted":                   {logStart + logCrash + logStart, Started},
		"restarts fail":               {logStart + logCrash + logStart + logFailure + logStart + logFailure, StillDown},
		"restarted and shut down":     {logStart + logCrash + logStart + logShutdown, Ended},
		"a later start fails":         {logStart + logCrash + logStart + logShutdown + logStart + logFailure, Ended},
		"a run ends with its host":    {logStart + logCrash + logStart + logStart + logFailure, Ended},
		"a crash after other stops":   {logStart + logDestroyed + logStart + logCrash, StillDown},
		"the start is not in the log": {logCrash, StillDown},
	} {
		got := parseLog(7, c.log)
		if got.Since != c.want || (c.want != "" && (got.VM != 7 || !got.At.Equal(crashTime))) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestCrashLogFollowsTheFiles(t *testing.T) {
	l := &CrashLog{LogDir: t.TempDir(), StatusDir: t.TempDir()}
	now := crashTime.Add(time.Second)
	write := func(name, text string) {
		path := filepath.Join(l.LogDir, name)
		if os.WriteFile(path, []byte(text), 0o600) != nil || os.Chtimes(path, now, now) != nil || os.Chtimes(l.StatusDir, now, now) != nil {
			t.Fatal("can't write", path)
		}
	}
	want := func(crashes ...Crash) {
		t.Helper()
		if got, err := l.Crashes(now); err != nil || !slices.Equal(got, crashes) {
			t.Errorf("got %+v, %v", got, err)
		}
	}
	write("one-7.log", logStart)
	write("one-8.log.0", logCrash)
	write("foreign.log", logCrash)
	want()
	write("one-7.log", strings.Repeat(logStart, 2000)+logCrash)
	want(Crash{VM: 7, At: crashTime, Since: StillDown})
	now = now.Add(10 * time.Second)
	want(Crash{VM: 7, At: crashTime, Since: StillDown})
	now = now.Add(time.Second)
	write("one-7.log", logCrash+logStart)
	want(Crash{VM: 7, At: crashTime, Since: Started})
	now = now.Add(CrashValid)
	want()
}
