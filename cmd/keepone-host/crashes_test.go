package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

func TestCrashesArePublished(t *testing.T) {
	logs, run := filepath.Join(t.TempDir(), "logs"), t.TempDir()
	p := &crashPublisher{log: &libvirt.CrashLog{LogDir: logs, StatusDir: run}, list: filepath.Join(run, "list"), mark: filepath.Join(run, "mark")}
	now := time.Now()
	want := func(listed string, isMarked bool) {
		t.Helper()
		now = now.Add(time.Minute)
		err := p.publish(now)
		list, _ := os.ReadFile(p.list)
		_, unmarked := os.Stat(p.mark)
		if err != nil || !strings.Contains(string(list), listed) || (unmarked == nil) != isMarked {
			t.Errorf("the list is %q, the mark: %v, the error: %v", list, unmarked, err)
		}
	}
	log := func(events ...string) {
		t.Helper()
		text := ""
		for _, event := range events {
			text += now.UTC().Format("2006-01-02 15:04:05.000-0700: ") + event + "\n"
		}
		if os.MkdirAll(logs, 0o700) != nil || os.WriteFile(filepath.Join(logs, "one-3.log"), []byte(text), 0o600) != nil {
			t.Fatal("can't write the log")
		}
	}
	want("null", false)
	log("shutting down, reason=crashed")
	want(`"Since":"down"`, true)
	log("shutting down, reason=crashed", "starting up")
	want(`"Since":"started"`, false)

	if os.RemoveAll(logs) != nil || os.WriteFile(logs, nil, 0o600) != nil {
		t.Fatal("can't replace the directory")
	}
	err := p.publish(now.Add(time.Minute))
	if _, missing := os.Stat(p.list); err == nil || missing == nil {
		t.Errorf("an outdated list remains after %v", err)
	}
}
