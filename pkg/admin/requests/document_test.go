package requests

import (
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

func TestChangeProblem(t *testing.T) {
	held := map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "b", BootID: "b1", Epoch: 3}}}
	free := map[core.ServiceName]core.Service{"one": {Name: "one"}}
	on := core.Maintenance{On: true, Accepted: map[core.NodeName]core.BootID{"b": "b1"}}
	for _, tt := range []struct {
		name   string
		effect config.Effect
		state  core.State
		want   string
	}{
		{"the cluster's name", config.EffectRefused, core.State{Services: free}, "can't be changed"},
		{"outside maintenance", config.EffectMaintenance, core.State{Services: held}, "maintenance on --for"},
		{"maintenance that the holder has not heard of", config.EffectMaintenance, core.State{Services: held, Maintenance: core.Maintenance{On: true}}, "not reached b"},
		{"in maintenance", config.EffectMaintenance, core.State{Services: held, Maintenance: on}, ""},
		{"in maintenance without a holder", config.EffectMaintenance, core.State{Services: free, Maintenance: core.Maintenance{On: true}}, ""},
		{"of what runs", config.EffectStopped, core.State{Services: held}, "keepone service stop one"},
		{"of what is stopped", config.EffectStopped, core.State{Services: free}, ""},
		{"at once", config.EffectAtOnce, core.State{Services: held}, ""},
		{"at the next start", config.EffectNextStart, core.State{Services: held}, ""},
		{"with a restart of the daemons", config.EffectRestart, core.State{Services: held}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := changeProblem(tt.state, config.Change{Effect: tt.effect, Service: "one"})
			if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("%q, want %q", got, tt.want)
			}
		})
	}
}

// TestMembersStayInTheDocument: a member must leave first, because the others would drop its
// address and still count its vote.
func TestMembersStayInTheDocument(t *testing.T) {
	was := core.Spec{Cluster: "c", Nodes: []core.NodeSpec{{Name: "a"}, {Name: "b"}}}
	changes := config.Diff(was, core.Spec{Cluster: "c", Nodes: was.Nodes[:1]})
	if len(changes) != 1 {
		t.Fatalf("%v", changes)
	}
	for _, tt := range []struct {
		members map[core.NodeName]core.Node
		want    string
	}{
		{map[core.NodeName]core.Node{"a": {}, "b": {}}, "it is still a member: `keepone node remove b` first"},
		{map[core.NodeName]core.Node{"a": {}}, ""},
	} {
		if got := changeProblem(core.State{Nodes: tt.members}, changes[0]); got != tt.want {
			t.Errorf("%v: %q", tt.members, got)
		}
	}
}

// TestPresentProblemsDoNotPreventChanges: between its second and its third node a cluster can change
// its settings. The same holds for a document that an older version has accepted.
func TestPresentProblemsDoNotPreventChanges(t *testing.T) {
	example := exampleDocument(t)
	for name, present := range map[string]string{
		"two nodes":                   example + "\n[[node]]\nname = \"n2\"\nlinks = [\"10.0.0.2\", \"10.1.0.2\"]\n",
		"a BMC at its node's address": strings.Replace(example, `"10.1.0.101"`, `"10.1.0.1"`, 1),
	} {
		spec, err := config.Parse(present, config.Options{Growing: true})
		if err != nil {
			t.Fatal(err)
		}
		s := &Server{Cluster: requeststest.Fixed{Has: core.State{Document: core.Document{Text: present, Version: 3}, Spec: spec}}, Keys: anyKey{}}
		changed, err := s.readDocument(document("heartbeat_url = \"https://example.org\"\n"+present, 3), false)
		if err != nil || changed.problems != "" || changed.command.Spec.HeartbeatURL == "" {
			t.Errorf("%s: %v, %s", name, err, changed.problems)
		}
		if _, err := s.readDocument(document(strings.Replace(present, `gateway = "10.0.0.254"`, `gateway = "10.0.0.50"`, 1), 3), false); !rpc.IsRefused(err) {
			t.Errorf("%s: a new problem was accepted: %v", name, err)
		}
	}
}

// TestLargestDocumentIsStored: what `keepone config check` accepts fits into an entry of Raft's log.
func TestLargestDocumentIsStored(t *testing.T) {
	example := exampleDocument(t)
	s := &Server{Cluster: requeststest.Fixed{}, Keys: anyKey{}}
	for _, filler := range []string{"# a comment\n", "# <&>\n", "\n"} {
		padded := func(n int) string { return example + strings.Repeat(filler, n) }
		refusedAt := sort.Search(1<<20, func(n int) bool {
			_, err := config.Parse(padded(n), config.Options{UserInput: true})
			return err != nil
		})
		d, err := s.readDocument(document(padded(refusedAt-1), 0), false)
		if err != nil {
			t.Fatal(err)
		}
		entry, err := wire.EncodeEntry(core.Entry{Wall: time.Now(), By: "n1", Command: d.command})
		if err != nil || len(entry) < wire.MaxEntry/2 {
			t.Errorf("%q %d times: an entry of %d bytes, %v", filler, refusedAt, len(entry), err)
		}
	}
}

// TestCheckNamesRefusal: an operator learns before the confirmation that a change can't be applied now.
func TestCheckNamesRefusal(t *testing.T) {
	present := exampleDocument(t)
	spec, err := config.Parse(present, config.Options{})
	if err != nil {
		t.Fatal(err)
	}
	state := core.State{Document: core.Document{Text: present, Version: 3}, Spec: spec, Level: core.Level, Nodes: map[core.NodeName]core.Node{"n1": {Name: "n1"}}, Services: map[core.ServiceName]core.Service{}}
	s := &Server{Cluster: requeststest.Fixed{Has: state}, Keys: anyKey{}}
	for change, want := range map[string]string{
		"heartbeat_url = \"https://example.org\"\n":     "",
		"timing.lease = \"4s\"\ntiming.down = \"4s\"\n": "needs maintenance mode: `keepone maintenance on --for 1h` first",
		"fencing.policy = \"strict\"\n":                 "none is armed on n1", // State refuses it
	} {
		got, err := s.checkDocument(t.Context(), Caller{}, document(change+present, 0), nil)
		if err != nil || len(got.Lines) == 0 || (got.Refused == "") != (want == "") || !strings.Contains(got.Refused, want) {
			t.Errorf("%s: %+v, %v", change, got, err)
		}
	}
}

const resticDocument = `cluster = "garage"
[[node]]
name = "n1"
links = ["10.0.0.1"]
[[node]]
name = "n2"
links = ["10.0.0.2"]
[[node]]
name = "n3"
links = ["10.0.0.3"]
[[service]]
name = "one"
[service.volume]
pool = "rbd"
image = "one"
[service.network]
bridge = "br0"
addresses = ["10.0.0.9/24"]
[[service.probe]]
kind = "tcp"
port = 80
[service.backup]
to = "restic:rest:https://keepone:hunter2@nas:8000/one"
password_file = "/etc/keepone/restic"
`

func TestApplySealsAddresses(t *testing.T) {
	s := &Server{Cluster: &requeststest.OneMember{Has: core.State{Level: core.Level}}, Keys: anyKey{}}
	d, err := s.readDocument(api.Config{Text: resticDocument, File: "c.toml"}, false)
	if err != nil || strings.Contains(d.command.Document.Text, "hunter2") {
		t.Errorf("%v, document\n%s", err, d.command.Document.Text)
	}
}
