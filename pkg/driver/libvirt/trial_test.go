package libvirt

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// trialHost is this machine with stand-ins for virsh and rbd. Each image is a file in its home directory.
type trialHost struct {
	Host
	home string
}

// newTrialHost takes what virsh does for a start.
func newTrialHost(t *testing.T, start string) trialHost {
	programs, home := t.TempDir(), t.TempDir()
	for name, text := range map[string]string{
		"virsh": `case $* in *create*) ` + start + ` ;; *) exit 1 ;; esac`,
		"sleep": `rm "$HOME/watcher"`,
		"rbd": `for image; do :; done; case $* in *denied*) echo permission denied; exit 1 ;; *create*) : >"$HOME/${image#*/}" ;; 
			*" rm "*) [ ! -e "$HOME/watcher" ] && rm "$HOME/${image#*/}" ;; *) [ -e "$HOME/${image#*/}" ] ;; esac`,
	} {
		if err := os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	run := func(ctx context.Context, argv ...string) ([]byte, error) {
		command := exec.CommandContext(ctx, argv[0], argv[1:]...)
		command.Env = []string{"HOME=" + home, "PATH=" + programs + ":" + os.Getenv("PATH")}
		return command.Output()
	}
	return trialHost{Host{Run: run}, home}
}

func (h trialHost) trial() Trial {
	return Trial{
		Domain: "<domain>it's $(false) " + TrialDirectory + " " + TrialScratch + "</domain>",
		Images: []ScratchImage{{Name: "one/" + TrialScratch, Options: []string{"--id", "libvirt"}}},
		Files:  []string{TrialDirectory + "/disk", h.home + "/it's $(false)." + TrialScratch},
	}
}

func (h trialHost) leftovers() []os.DirEntry {
	left, _ := os.ReadDir(h.home)
	return left
}

func TestTrialReportsItsResultAndLeavesNothing(t *testing.T) {
	const findsEverything = `cd "$HOME"; name=keepone-trial-$(uname -n); ls "$name" ".$name/disk" it*."$name" && grep -F "\$(false) $HOME/.$name $name" ".$name/domain.xml"`
	for name, c := range map[string]struct {
		start  string
		change func(*Trial)
		want   TrialResult
	}{
		"it starts": {findsEverything, func(*Trial) {}, TrialResult{Outcome: TrialPassed}},
		"libvirt refuses": {
			`echo "error: Failed to create domain from $(ls "$HOME"/.k*/domain.xml)"; echo 'error: 2027-01-09T01:21:25.180700Z qemu: -blockdev {"a":{}}: no key'; exit 1`,
			func(*Trial) {},
			TrialResult{TrialFailed, "qemu: -blockdev: no key"},
		},
		"no scratch image": {"true", func(t *Trial) { t.Images[0].Options = []string{"denied"} }, TrialResult{TrialInconclusive, "permission denied"}},
		"a check fails": {
			"true", func(t *Trial) {
				t.Checks = []Check{{Command: []string{"sh", "-c", "echo error: gone; false"}, Failure: "it lacks x"}}
			},
			TrialResult{TrialFailed, "it lacks x: gone"},
		},
		"another inode": {
			"true", func(t *Trial) {
				t.Checks = []Check{{Command: []string{"echo", "12"}, Output: "2", Failure: "not mounted"}}
			},
			TrialResult{TrialFailed, "not mounted"},
		},
		"another firmware": {
			"echo '<loader>/b.fd</loader>'", func(t *Trial) { t.Variables = "/a_VARS.fd" },
			TrialResult{TrialFailed, "libvirt chooses another firmware, which the VM's variables may not fit: /b.fd"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTrialHost(t, c.start)
			trial := h.trial()
			c.change(&trial)
			if got, err := h.Try(t.Context(), trial); got != c.want || err != nil || len(h.leftovers()) > 0 {
				t.Errorf("got %+v, %v, want %+v. It has left %v", got, err, c.want, h.leftovers())
			}
		})
	}
}

func TestNextTrialRemovesWhatAKilledOneHasLeft(t *testing.T) {
	h := newTrialHost(t, `[ -e "$HOME/../killed" ] || { : >"$HOME/../killed"; kill -KILL "$(cat "$HOME/../script")"; }`)
	run := h.Run
	h.Run = func(ctx context.Context, argv ...string) ([]byte, error) {
		return run(ctx, "sh", "-c", `echo $$ >"$HOME/../script"; `+argv[2])
	}
	if _, err := h.Try(t.Context(), h.trial()); err == nil || len(h.leftovers()) != 3 {
		t.Fatalf("the killed trial returns %v, and has left %v", err, h.leftovers())
	}
	if got, err := h.Try(t.Context(), Trial{}); got.Outcome != TrialPassed || len(h.leftovers()) > 0 {
		t.Errorf("got %+v, %v. It has left %v", got, err, h.leftovers())
	}
}

func TestImageIsRemovedWhenTheWatcherOfAFailedQemuHasExpired(t *testing.T) {
	h := newTrialHost(t, `: >"$HOME/watcher"; exit 1`)
	if got, err := h.Try(t.Context(), h.trial()); got.Outcome != TrialFailed {
		t.Fatalf("got %+v, %v", got, err)
	}
	const awaitRemoval = `until [ -z "$(ls -A "$HOME")" ]; do :; done; flock "$(command -v virsh)" true`
	if _, err := h.Run(t.Context(), "timeout", "30", "sh", "-c", awaitRemoval); err != nil {
		t.Errorf("it has left %v", h.leftovers())
	}
}

func TestTrialIsNeitherAVMNorADeployment(t *testing.T) {
	foreign, err := Foreign(t.Context(), func(context.Context, ...string) ([]byte, error) { return []byte(TrialName + "\n"), nil })
	if len(foreign) > 0 || len(parseNames(TrialName)) > 0 || err != nil {
		t.Errorf("it counts as %v and %v: %v", foreign, parseNames(TrialName), err)
	}
	found, err := parseWriters([]string{
		"boot 0c1d0c1d-0000-4000-8000-000000000000 5 9",
		"process 20 1 oneadmin virsh --quiet --connect qemu:///system create '/var/lib/one/.keepone-trial-n1/domain.xml' --paused",
	})
	if err != nil || len(found.Deployments) > 0 {
		t.Errorf("got %+v, %v", found, err)
	}
}

func TestFaultsOfGuests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log CrashLog
		began := time.Now()
		for _, line := range []string{
			"event 'lifecycle' for domain 'one-1': Crashed Panicked", "event 'lifecycle' for domain 'one-1': Stopped Crashed",
			"event 'watchdog' for domain 'one-2': reset", "event 'watchdog' for domain 'one-2': reset", "event 'watchdog' for domain 'other': reset",
			"event 'lifecycle' for domain 'one-3': Crashed Panicked", "event 'watchdog' for domain 'one-4': none",
		} {
			log.noteEvent(line, began)
		}
		crashes := []Crash{{VM: 1, At: began.Add(time.Second), Since: StillDown}, {VM: 5, At: began, Since: StillDown}}
		for _, step := range []struct {
			after time.Duration
			want  string
		}{
			{2 * time.Second, "down panic, down , alive watchdog"},
			{time.Minute, "down panic, down , alive watchdog, alive panic"},
			{2 * FaultValid, "down panic, down "},
		} {
			var got []string
			for _, c := range log.withFaults(crashes, began.Add(step.after)) {
				got = append(got, string(c.Since)+" "+string(c.Fault))
			}
			if strings.Join(got, ", ") != step.want {
				t.Errorf("after %s: %q, want %q", step.after, got, step.want)
			}
		}
	})
}
