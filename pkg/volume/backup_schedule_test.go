package volume

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// scheduleTest is a cluster of n1, which leads and holds the service, n2, n3, and the witness n4. Each
// node's answer to an order for a backup is an error, "busy" or nothing.
type scheduleTest struct {
	requests.Cluster
	mu      sync.Mutex
	answers map[core.NodeName]string
	asked   []core.NodeName
	last    backupResult
	leader  core.NodeName
	isNew   bool          // the service has never run
	skew    time.Duration // of the clock of the nodes that make backups
}

func (c *scheduleTest) Leader() core.NodeName { return c.leader }

func (c *scheduleTest) Watch() (core.State, <-chan struct{}) { return c.State(), nil }

func (c *scheduleTest) State() core.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	service := core.Service{Grant: &core.Grant{Node: "n1"}, LastHolder: "n1"}
	if c.isNew {
		service = core.Service{}
	}
	row, _ := json.Marshal(c.last)
	return core.State{
		Level: core.Level, Tables: map[core.TableName]map[string]core.Row{backupTable.Name: {"one": {Value: string(row)}}},
		Spec: core.Spec{
			Nodes:    []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}, {Name: "n4", Witness: true}},
			Services: []core.ServiceSpec{{Name: "one", Backup: core.BackupSpec{Every: 24 * time.Hour, Start: 2 * time.Hour, Keep: 1, Place: core.BackupPlace{To: "/mnt"}}}},
		},
		Nodes:    map[core.NodeName]core.Node{"n1": {}, "n2": {}, "n3": {}, "n4": {}},
		Services: map[core.ServiceName]core.Service{"one": service},
	}
}

func (c *scheduleTest) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return core.Done, json.Unmarshal([]byte(command.(core.SetRow).Value), &c.last)
}

func (c *scheduleTest) call(_ context.Context, node core.NodeName, _ string, _, resp any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked = append(c.asked, node)
	switch answer := c.answers[node]; answer {
	case "", "busy":
		if answer == "" {
			c.last = backupResult{Time: time.Now().Add(c.skew)}
		}
		result, err := json.Marshal(BackupDone{Busy: answer != ""})
		*resp.(*requests.HolderAnswer) = requests.HolderAnswer{Ended: true, Result: result}
		return err
	default:
		*resp.(*requests.HolderAnswer) = requests.HolderAnswer{Ended: true, Error: rpc.Refuse("%s", answer)}
		return nil
	}
}

// TestKeepBackups: the leader orders one backup a day. It tries the holder last.
func TestKeepBackups(t *testing.T) {
	for _, c := range []struct {
		name    string
		leader  core.NodeName
		answers map[core.NodeName]string
		asked   string // within two days
		failure string
	}{
		{"all can", "n1", nil, "n2 n2 n2", ""},
		{"another node leads", "n2", nil, "", ""},
		{"one has not mounted the share", "n1", map[core.NodeName]string{"n2": "not mounted"}, "n2 n3 n2 n3 n2 n3", ""},
		{"only the holder has it", "n1", map[core.NodeName]string{"n2": "not mounted", "n3": "not mounted"}, "n2 n3 n1 n2 n3 n1 n2 n3 n1", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := &scheduleTest{answers: c.answers, leader: c.leader}
				runSchedule(t, cluster, 49*time.Hour)
				var asked []string
				for _, node := range cluster.asked {
					asked = append(asked, string(node))
				}
				if got := strings.Join(asked, " "); got != c.asked || cluster.last.Failure != c.failure {
					t.Errorf("asked %s, failure %q", got, cluster.last.Failure)
				}
			})
		})
	}
}

// TestBackupFailures: a failure is recorded and repeated later. A backup that another node makes is
// none.
func TestBackupFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &scheduleTest{answers: map[core.NodeName]string{"n1": "full", "n2": "not mounted", "n3": "not mounted"}, leader: "n1"}
		runSchedule(t, cluster, time.Hour)
		if cluster.last.Failure != "n2, n3: not mounted; n1: full" || len(cluster.asked) != 12 {
			t.Errorf("asked %v, failure %q", cluster.asked, cluster.last.Failure)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		cluster := &scheduleTest{answers: map[core.NodeName]string{"n2": "busy"}, leader: "n1"}
		runSchedule(t, cluster, 5*time.Minute)
		if cluster.last.Failure != "" || !slices.Equal(cluster.asked, []core.NodeName{"n2"}) {
			t.Errorf("asked %v, failure %q", cluster.asked, cluster.last.Failure)
		}
	})
}

func TestFirstBackupFollowsTheFirstStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &scheduleTest{leader: "n1", isNew: true}
		time.AfterFunc(time.Hour+time.Second, func() {
			cluster.mu.Lock()
			defer cluster.mu.Unlock()
			if len(cluster.asked) > 0 {
				t.Errorf("without a volume, a backup was requested from %v", cluster.asked)
			}
			cluster.isNew = false
		})
		runSchedule(t, cluster, time.Hour+time.Minute)
		if len(cluster.asked) != 1 {
			t.Errorf("a minute after the start, a backup was requested from %v", cluster.asked)
		}
	})
}

func runSchedule(t *testing.T, cluster *scheduleTest, limit time.Duration) {
	t.Helper()
	live := core.NodeView{Live: core.LiveOnline}
	s := handled(&Server{Server: &requests.Server{
		Node: "n1", Cluster: cluster, Log: slog.New(slog.NewTextHandler(io.Discard, nil)), Token: func() string { return "t" }, Call: cluster.call,
		Facts: func(context.Context) api.Facts {
			return api.Facts{View: core.View{Nodes: map[core.NodeName]core.NodeView{"n1": live, "n2": live, "n3": live, "n4": live}}}
		},
	}})
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	s.KeepBackups(ctx)
}
