package cephmon

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// fakeMonitor responds like a monitor of three. Once it was told to elect, it has a quorum without rank 2.
type fakeMonitor struct {
	isDeaf atomic.Bool

	mu        sync.Mutex
	state     string
	quorum    string
	more      int     // further monitors
	needs     float64 // the shortest timeout with which an election succeeds
	again     int     // elections that another monitor calls just after one has finished
	overrides map[string]string
	did       []string
}

var cephDefaults = map[string]string{"mon_election_timeout": "5.000000", "paxos_propose_interval": "1.000000", "paxos_min_wait": "0.050000"}

func (f *fakeMonitor) value(setting string) string {
	return cmp.Or(f.overrides[setting], cephDefaults[setting])
}

func (f *fakeMonitor) answer(order map[string]any) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	setting := fmt.Sprint(order["var"])
	switch prefix := fmt.Sprint(order["prefix"]); prefix {
	case "mon_status":
		return f.status()
	case "config get":
		return fmt.Sprintf(`{%q: %q}`, setting, f.value(setting))
	case "config diff":
		diff := map[string]any{"mon_lease": map[string]any{"default": 5, "mon": 2, "final": 2}}
		for name, value := range f.overrides {
			diff[name] = map[string]any{"default": 1, "override": json.Number(value), "final": json.Number(value)}
		}
		text, _ := json.Marshal(map[string]any{"diff": diff})
		return string(text)
	case "config set":
		if f.overrides == nil {
			f.overrides = map[string]string{}
		}
		f.overrides[setting] = strings.Trim(fmt.Sprint(order["val"]), "[]")
		f.did = append(f.did, "set "+f.overrides[setting])
		return `{"success": ""}`
	case "config unset":
		delete(f.overrides, setting)
		f.did = append(f.did, "unset")
		return "{}"
	case "quorum enter":
		f.state = "voting"
		f.did = append(f.did, prefix)
		return "started responding to quorum, initiated new election"
	default:
		return "unknown command " + prefix
	}
}

func (f *fakeMonitor) status() string {
	text, err := os.ReadFile("testdata/mon_status.json")
	if err != nil {
		return err.Error()
	}
	var status map[string]any
	if err := json.Unmarshal(text, &status); err != nil {
		return err.Error()
	}
	if timeout, _ := strconv.ParseFloat(f.value("mon_election_timeout"), 64); f.state == "voting" && timeout >= f.needs {
		f.state, f.quorum = "leader", "[0,1]"
	} else if f.state == "leader" && f.again > 0 {
		f.again--
		f.state, f.quorum = "voting", "[]"
		f.did = append(f.did, "another calls")
	}
	status["state"], status["quorum"] = strings.Replace(f.state, "voting", "electing", 1), json.RawMessage(f.quorum)
	monmap := status["monmap"].(map[string]any)
	for i := range f.more {
		monmap["mons"] = append(monmap["mons"].([]any), map[string]any{"rank": 3 + i})
	}
	text, _ = json.Marshal(status)
	return string(text)
}

func (f *fakeMonitor) listen(t *testing.T) Monitor {
	t.Helper()
	path := filepath.Join(t.TempDir(), "ceph-mon.a.asok")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			text, _ := bufio.NewReader(conn).ReadBytes(0)
			if f.isDeaf.Load() {
				_ = conn.Close()
				continue
			}
			var order map[string]any
			_ = json.Unmarshal(text[:max(0, len(text)-1)], &order)
			answer := f.answer(order)
			_ = binary.Write(conn, binary.BigEndian, uint32(len(answer)))
			_, _ = conn.Write([]byte(answer))
			_ = conn.Close()
		}
	}()
	return Monitor{Socket: path}
}

func TestReplaceQuorum(t *testing.T) {
	off := []netip.Addr{netip.MustParseAddr("10.77.0.3")}
	short := []string{"set 0.1", "quorum enter", "unset"}
	own := []string{"quorum enter"}
	for name, c := range map[string]struct {
		monitor *fakeMonitor
		want    []string
	}{
		"the lost one is in the quorum": {&fakeMonitor{state: "peon", quorum: "[0,1,2]"}, short},
		"an election has begun":         {&fakeMonitor{state: "electing", quorum: "[]"}, short},
		"the votes are slow":            {&fakeMonitor{state: "peon", quorum: "[0,1,2]", needs: 0.2}, []string{"set 0.1", "quorum enter", "set 0.2", "unset"}},
		"another node calls an election late": {
			&fakeMonitor{state: "peon", quorum: "[0,1,2]", again: 1}, []string{"set 0.1", "quorum enter", "another calls", "unset"},
		},
		"elections are short by themselves": {
			&fakeMonitor{state: "leader", quorum: "[0,1,2]", overrides: map[string]string{"mon_election_timeout": "0.05"}}, own,
		},
		"the quorum is without it": {&fakeMonitor{state: "leader", quorum: "[0,1]"}, nil},
		"it copies its data":       {&fakeMonitor{state: "synchronizing", quorum: "[]"}, nil},
		// I6: three of the other four are a quorum, so a short election could leave out one that still has its lease.
		"five monitors":          {&fakeMonitor{state: "peon", quorum: "[0,1,2,3,4]", more: 2}, own},
		"five that are electing": {&fakeMonitor{state: "electing", quorum: "[]", more: 2}, nil},
		"all three of four vote": {&fakeMonitor{state: "peon", quorum: "[0,1,2,3]", more: 1}, short},
	} {
		monitor := c.monitor.listen(t)
		t.Run(name, func(t *testing.T) {
			t.Parallel() // each election is watched for a second
			elected, err := monitor.ReplaceQuorum(t.Context(), off)
			if err != nil || elected != (c.want != nil) || !slices.Equal(c.monitor.did, c.want) {
				t.Errorf("%v, %v, did %q, want %q", elected, err, c.monitor.did, c.want)
			}
		})
	}
}

func TestNoMonitor(t *testing.T) {
	if _, err := (Monitor{Socket: filepath.Join(t.TempDir(), "gone")}).ReplaceQuorum(t.Context(), nil); err == nil {
		t.Error("no error")
	}
}

func TestSockets(t *testing.T) {
	run := t.TempDir()
	for _, name := range []string{"ceph-mon.n1.asok", "ceph-osd.3.asok", "11111111-2222/ceph-mon.n1.asok", "11111111-2222/ceph-mgr.x.asok"} {
		path := filepath.Join(run, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := []string{filepath.Join(run, "ceph-mon.n1.asok"), filepath.Join(run, "11111111-2222/ceph-mon.n1.asok")}
	if got := socketsIn(run, monitorSockets); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
