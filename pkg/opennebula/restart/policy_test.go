package restart

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// The whole loop runs in the scenarios guests-* of test/scenario. These tests are about single decisions.

var began = time.Unix(1_800_000_000, 0) // of the front-end

// newSurvey has the hosts 0, which is off, and 1 and 2, which run nothing and have room for two VMs each.
func newSurvey() *decide.Inventory {
	s := &decide.Inventory{Now: began.Add(time.Hour), Started: began, Asked: true}
	s.Details = map[int]oned.Details{}
	s.Storage.Shared = map[int]bool{0: true}
	for id, name := range []string{"n1", "n2", "n3"} {
		h := &decide.Host{Offer: oned.Offer{Host: oned.Host{ID: id, Name: name, State: oned.HostMonitored}, Free: oned.Size{Memory: 2}}, Machine: hoststate.Machine{Name: core.NodeName(name), State: hoststate.Off}}
		if id > 0 {
			h.Machine.State = hoststate.Up
			h.Response = decide.Response{AskedAt: s.Now, Domains: libvirt.Domains{}}
		}
		s.Hosts = append(s.Hosts, h)
	}
	return s
}

// add adds a VM in a state, with a placement on each of the hosts. Its last operation has a driver.
func add(s *decide.Inventory, state string, hosts ...int) int {
	d := oned.Details{State: oned.StatePoweroff, Needs: oned.Needs{Size: oned.Size{Memory: 1}}}
	for lcm := range 100 {
		if oned.StateName(oned.StateActive, lcm) == state {
			d.State, d.LCM = oned.StateActive, lcm
		}
	}
	for _, h := range hosts {
		d.Placements = append(d.Placements, oned.Placement{HostID: h, Start: s.Now, Prolog: s.Now, Run: s.Now})
	}
	id := len(s.VMs)
	s.VMs, s.Details[id] = append(s.VMs, oned.VM{ID: id, State: d.State, LCM: d.LCM, HostID: d.Last().HostID}), d
	return id
}

func changeVM(s *decide.Inventory, vm int, do func(*oned.Details)) {
	d := s.Details[vm]
	do(&d)
	s.Details[vm] = d
}

func planned(s *decide.Inventory, atOnce int) decide.Plan {
	var vms []decide.Wanted
	for vm := range s.Details {
		vms = append(vms, decide.Wanted{VM: vm, Cause: decide.HostLost})
	}
	s.StartsPerHost = atOnce
	p, _ := decide.Next(s, vms, nil)
	return p
}

// outside is what a Restarter on n2 reaches. It records what is changed.
type outside struct {
	Cloud
	Cluster
	state   core.State
	details map[int]oned.Details
	changed []string
	now     core.Time
}

func (o *outside) Now() core.Time { return o.now }

func (o *outside) Watch() (core.State, <-chan struct{}) { return o.state, nil }

func (o *outside) Details(_ context.Context, vm int) (oned.Details, error) { return o.details[vm], nil }

func (o *outside) Migrate(context.Context, int, int) error {
	o.changed = append(o.changed, "migrate")
	return nil
}

func (o *outside) Owners(context.Context, []string) (map[string][]string, error) {
	return map[string][]string{"disk": {"10.0.0.1:0/1", "10.0.0.2:0/2"}}, nil
}

func (o *outside) Blocklist(_ context.Context, addresses []string) error {
	o.changed = append(o.changed, addresses...)
	return nil
}

func newState() core.State {
	return core.State{
		Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one"}}, Nodes: []core.NodeSpec{{Name: "n2", Links: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}}},
		Nodes:    map[core.NodeName]core.Node{"n1": {State: core.NodeFenced}},
		Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
		Tables:   map[core.TableName]map[string]core.Row{opennebula.Setups.Name: {"one": {}}},
	}
}

// TestChangeDuringAPass: only the lost client is cut off, and only while everything is as it was surveyed.
func TestChangeDuringAPass(t *testing.T) {
	for name, change := range map[string]func(*outside){
		"nothing": nil,
		"the VM has moved": func(o *outside) {
			o.details[0] = oned.Details{State: oned.StateActive, LCM: oned.LCMUnknown, Placements: []oned.Placement{{}, {HostID: 2}}}
		},
		"the host is heard":        func(o *outside) { o.state.Nodes["n1"] = core.Node{State: core.NodeOnline} },
		"the host can have booted": func(o *outside) { o.now = o.now.Add(hoststate.OffValid + 1) },
		"maintenance mode":         func(o *outside) { o.state.Maintenance.On = true },
		"a rollback": func(o *outside) {
			o.state.Services["one"] = core.Service{Grant: o.state.Services["one"].Grant, TurnedBack: core.TurnedBack{Cause: core.TurnRollback}}
		},
	} {
		s, state := newSurvey(), newState()
		vm := add(s, "UNKNOWN", 0)
		changeVM(s, vm, func(d *oned.Details) { d.Needs.Images = []string{"disk"} })
		o := &outside{state: newState(), details: map[int]oned.Details{vm: s.Details[vm]}}
		want := []string{"10.0.0.1:0/1", "migrate"}
		if change != nil {
			change(o)
			want = nil
		}
		r := New(Parts{Node: "n2", Service: "one", Cluster: o, Cloud: o, Locks: o, Log: slog.New(slog.DiscardHandler)})
		err := errors.Join(r.sender.cutOffClients(t.Context(), &state, s, s.Hosts[0], []int{vm}), r.sender.send(t.Context(), &state, s, vm, &decide.Record{}, planned(s, 4)[vm]))
		if !slices.Equal(o.changed, want) || err != nil && !errors.Is(err, errOutdated) {
			t.Errorf("%s: %v, %v", name, o.changed, err)
		}
	}
}

func (*outside) CutOffMachine(context.Context, []string, []netip.Addr) (map[string][]string, error) {
	return nil, nil
}
