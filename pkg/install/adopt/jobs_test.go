package adopt

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const stockCrontab = `SHELL=/bin/sh
# m h dom mon dow user command
17 * * * * root cd / && run-parts --report /etc/cron.hourly
25 6 * * * root test -x /usr/sbin/anacron || { cd / && run-parts --report /etc/cron.daily; }
`

// siteJobFiles must run only in the container after the switch.
var siteJobFiles = map[string]string{
	"etc/crontab":                          stockCrontab + "0 3 * * * root /root/backup\n",
	"etc/anacrontab":                       "1 5 backup /root/backup\n",
	"etc/cron.d/one backup":                "0 1 * * * oneadmin onedb backup\n",
	"etc/cron.daily/automysqlbackup":       "#!/bin/sh\n",
	"var/spool/cron/crontabs/oneadmin":     "@daily onedb purge-done\n",
	"var/spool/cron/atjobs/a0000101a2b3c4": "#!/bin/sh\n",
}

// upkeepFiles stay on the old machine.
var upkeepFiles = map[string]string{
	"etc/cron.daily/logrotate":     "#!/bin/sh\n",
	"etc/cron.d/mdadm":             "57 0 * * 0 root checkarray\n",
	"var/spool/cron/crontabs/root": "# empty\nMAILTO = root\n",
	"etc/passwd":                   "oneadmin:x:9869:9869::/var/lib/one:/bin/bash\n",
	"active/cron.service":          "",
}

const userTimer = "var/lib/one/.config/systemd/user/timers.target.wants/backup.timer"

func newMachineWithJobs(t *testing.T) oldMachine {
	t.Helper()
	m := newOldMachine(t)
	files := maps.Clone(siteJobFiles)
	maps.Copy(files, upkeepFiles)
	for path, text := range files {
		at := filepath.Join(m.root, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	link := filepath.Join(m.root, userTimer)
	if err := errors.Join(os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink("../backup.timer", link)); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m oldMachine) mustRun(steps ...string) {
	m.t.Helper()
	for _, step := range steps {
		if code, out := m.run(step); code != 0 {
			m.t.Fatalf("%s: exit code %d: %s", step, code, out)
		}
	}
}

// siteJobs returns what inspect.sh would list.
func (m oldMachine) siteJobs() []string {
	m.t.Helper()
	out, err := exec.CommandContext(m.t.Context(), "sh", "-c", jobsScript+`site_jobs "$0"`, m.root).Output()
	if err != nil {
		m.t.Fatal(err)
	}
	return slices.Sorted(slices.Values(strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })))
}

func (m oldMachine) checkFiles(want map[string]string) {
	m.t.Helper()
	for path, text := range want {
		if got, err := os.ReadFile(filepath.Join(m.root, path)); err != nil || string(got) != text {
			m.t.Errorf("%s contains %q, want %q: %v", path, got, text, err)
		}
	}
}

func TestJobsStopOnTheOldMachineUntilAnUndo(t *testing.T) {
	m := newMachineWithJobs(t)
	all := []string{"/" + userTimer}
	for path := range siteJobFiles {
		all = append(all, "/"+path)
	}
	slices.Sort(all)

	m.mustRun("install 1a opennebula.service --", "pause 60", "pause 60")
	if _, err := os.Stat(filepath.Join(m.root, "active/cron.service")); err == nil {
		t.Error("cron runs during the last copy")
	}
	if got := m.siteJobs(); !slices.Equal(got, all) {
		t.Errorf("the last copy has the jobs %q, want %q", got, all)
	}

	m.mustRun("move", "move", "reboot")
	if got := m.siteJobs(); len(got) > 0 {
		t.Errorf("these jobs run on both machines: %q", got)
	}
	m.checkFiles(upkeepFiles)
	m.checkFiles(map[string]string{"etc/crontab": stockCrontab})

	m.mustRun("undo", "undo", "remove")
	m.checkFiles(siteJobFiles)
	m.checkFiles(upkeepFiles)
	if got := m.siteJobs(); !slices.Equal(got, all) {
		t.Errorf("after the undo the jobs are %q, want %q", got, all)
	}
	if info, err := os.Stat(filepath.Join(m.root, "etc/cron.daily/automysqlbackup")); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("a job has lost its mode: %v, %v", info, err)
	}
}

func TestCronRunsAgainAfterAnInterruptedSwitch(t *testing.T) {
	m := newMachineWithJobs(t)
	m.mustRun("install 1a opennebula.service --", "pause 60", "recover")
	m.checkFiles(siteJobFiles)
	m.checkFiles(upkeepFiles)
}

func TestUndoKeepsATableThatWasWrittenMeanwhile(t *testing.T) {
	m := newMachineWithJobs(t)
	const table, text = "var/spool/cron/crontabs/oneadmin", "@hourly new\n"
	m.mustRun("install 1a opennebula.service --", "pause 60", "move")
	if err := os.WriteFile(filepath.Join(m.root, table), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	m.mustRun("move", "undo")
	m.checkFiles(map[string]string{table: siteJobFiles[table], table + "~": text})
}

func TestTimersOfTheSiteMove(t *testing.T) {
	f := readFront(t, slices.Concat(
		[]string{"== units\n", "== units\none-backup.timer\ndump.service\nmdcheck_start.timer\nrun-1.timer\n"},
		withSection("unit files", "certbot.timer enabled", "unused.timer disabled", "run-1.timer transient",
			"== timers", "one-backup.timer dump.service", "== jobs", "/etc/cron.d/backup"),
	)...)
	p := MakePlan(f, serviceAt("10.77.0.51/24"), false)
	for _, unit := range []string{"one-backup.timer", "dump.service", "certbot.timer"} {
		if !slices.Contains(p.Stop, unit) || slices.Contains(p.Mask, unit) {
			t.Errorf("%s does not move", unit)
		}
	}
	for _, unit := range []string{"mdcheck_start.timer", "run-1.timer"} {
		if slices.Contains(p.Stop, unit) || !slices.Contains(p.Mask, unit) {
			t.Errorf("%s does not stay", unit)
		}
	}
	if text := Describe(f, p); !strings.Contains(text, "stop on old at the switch: /etc/cron.d/backup, one-backup.timer, certbot.timer.") {
		t.Errorf("the plan is:\n%s", text)
	}
}
