package vmpower

import (
	"context"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// askToStart is `keepone vm start`. The channel receives its output.
func askToStart(ctx context.Context, s *Server, by, host string, vms ...int) <-chan string {
	output := make(chan string, 1)
	go func() {
		results, err := s.startVMs(ctx, requests.Caller{Name: by}, opennebula.StartVMsRequest{VMs: vms, Host: host}, func(any) error { return nil })
		var lines []string
		if err != nil {
			lines = append(lines, err.Error())
		}
		for _, vm := range results.VMs {
			lines = append(lines, vm.Text())
		}
		output <- strings.Join(lines, "\n")
	}()
	synctest.Wait()
	return output
}

func expectOutput(t *testing.T, output <-chan string, want string) {
	t.Helper()
	if got := <-output; !strings.Contains(got, want) {
		t.Errorf("expected %q, got %q", want, got)
	}
}

func storedRequests(s *Server) map[int]opennebula.StartRequest {
	row, _ := opennebula.StartRequests.Get(new(s.Cluster.State()), "one")
	return maps.Clone(row.Value)
}

func TestStartIsRefused(t *testing.T) {
	for want, change := range map[string]func(*core.State){
		"maintenance mode is on": func(s *core.State) { s.Maintenance.On = true },
		core.ErrLevel.Error():    func(s *core.State) { s.Level = core.LevelSafeDefaults - 1 },
		"opennebula setup":       func(s *core.State) { s.Tables = nil },
	} {
		accesstest.InBubble(t, want, func(t *testing.T) {
			s, cluster, _ := newRestartingCloud(t)
			cluster.Change(change)
			expectOutput(t, askToStart(t.Context(), s, "ann", "", 7), want)
			if stored := storedRequests(s); len(stored) > 0 {
				t.Errorf("stored %+v", stored)
			}
		})
	}
}

func TestSecondOperatorStartsTheSameVM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newRestartingCloud(t)
		first := askToStart(t.Context(), s, "ann", "n2", 7)
		time.Sleep(time.Second)
		expectOutput(t, askToStart(t.Context(), s, "bob", "n3", 7), "ann has just asked to start VM 7 on n2")
		second := askToStart(t.Context(), s, "bob", "n2", 7)

		stored := storedRequests(s)
		request := stored[7]
		if request.By != "ann" {
			t.Errorf("the first request was replaced: %+v", request)
		}
		request.Result = &opennebula.StartResult{Name: "db", RunsOn: "n2", Started: true}
		stored[7] = request
		accesstest.PutRow(t, s.Daemon, opennebula.StartRequests, "one", stored)
		expectOutput(t, first, "VM db (7) runs on n2")
		expectOutput(t, second, "VM db (7) runs on n2")

		// The old result says nothing about a new request.
		time.Sleep(time.Second)
		expectOutput(t, askToStart(t.Context(), s, "ann", "", 7), "it does not run after 5 min")
	})
}
