//go:build !race

package notify_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/test/sim"
)

// TestMessages compares the messages and the incidents of simulated failures with testdata/*.txtar. A target gets
// each message as soon as it may. GOLDEN=write writes the files again.
func TestMessages(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			archive := txtar.Parse(text)
			plan, err := sim.Parse(string(archive.Files[0].Data))
			if err != nil {
				t.Fatal(err)
			}
			if got := messages(t, plan); len(archive.Files) < 2 || got != string(archive.Files[1].Data) {
				if os.Getenv("GOLDEN") != "write" {
					t.Fatalf("the messages differ:\n%s", got)
				}
				archive.Files = append(archive.Files[:1], txtar.File{Name: "messages", Data: []byte(got)})
				if err := os.WriteFile(file, txtar.Format(archive), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func messages(t *testing.T, plan sim.Plan) string {
	t.Helper()
	var b strings.Builder
	targets := []core.NotifySpec{{Name: "phone", Severity: core.SeverityWarning}, {Name: "log", Severity: core.SeverityInfo}}
	got := map[string]notify.Delivery{}
	var newest api.Snapshot
	sim.Watch(plan, func(s core.State, v core.View, now core.Time) {
		last := s.History[len(s.History)-1] // cluster time stands still without a leader
		wall := last.Wall.Add(now.Sub(last.At))
		newest = api.Snapshot{State: s, Facts: api.Facts{Quorum: true, View: v, Now: now, At: wall}}
		if len(got) == 0 {
			for _, target := range targets {
				got[target.Name] = notify.Delivery{Event: s.NextID}
			}
		}
		for _, target := range targets {
			m, at := notify.NextWithFeatures(features.Views, s, func() core.View { return v }, now, target, got[target.Name])
			if m.Event == 0 || at > now {
				continue
			}
			got[target.Name] = got[target.Name].After(m, now, time.Time{})
			fmt.Fprintf(&b, "%s %-5s %s: %s\n", wall.Format(time.TimeOnly), target.Name, m.Severity, m.Title)
			for line := range strings.Lines(m.Text) {
				fmt.Fprintf(&b, "      %s\n", strings.TrimSpace(line))
			}
		}
	})
	b.WriteString("\nkeepone history --incidents\n")
	incidents := notify.NewIncidentList(newest, status.NewStatus(newest, features.Views), "", 0)
	if err := notify.IncidentsText(&b, incidents, terminal.Style{Width: 140}); err != nil {
		t.Fatal(err)
	}
	return b.String()
}
