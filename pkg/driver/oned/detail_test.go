package oned_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

func TestDetails(t *testing.T) {
	client := connect(t, answers{"one.vm.info": file(t, "vm.xml")}, "pa<ss&")
	got, err := client.Details(t.Context(), 12)
	want := oned.Details{
		State: oned.StateActive, LCM: oned.LCMUnknown, Resched: true, Message: "Cannot dispatch VM: No host meets capacity", Heard: time.Unix(1767236000, 0),
		DeployID: "one-12", Needs: oned.Needs{Size: oned.Size{CPU: 100}, WritesOutsideCeph: true}, DiskNames: []string{"disk.0"},
		Placements: []oned.Placement{
			{
				Host: "n2", HostID: 2, Datastore: 100, Driver: "ceph", Action: oned.ActionMigrate,
				Start: time.Unix(1767230001, 0), Prolog: time.Unix(1767230001, 0), Run: time.Unix(1767230005, 0), RunEnd: time.Unix(1767232000, 0),
			},
			{Host: "n1", HostID: 1, Datastore: 100, Driver: "ceph", Start: time.Unix(1767231990, 0), Prolog: time.Unix(1767232000, 0), Run: time.Unix(1767232004, 0)},
		},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
	if last := got.Last(); last.Host != "n1" {
		t.Errorf("Last = %+v", last)
	}
	client = connect(t, answers{"one.vm.info": func([]string) any { return "<html>" }}, "pa<ss&")
	if _, err := client.Details(t.Context(), 12); err == nil || !strings.Contains(err.Error(), "read a VM of OpenNebula") {
		t.Errorf("an answer that is no VM: %v", err)
	}
}

func TestCloud(t *testing.T) {
	var sent []string
	client := connect(t, answers{
		"one.datastorepool.info": func([]string) any {
			return `<DATASTORE_POOL><DATASTORE><ID>0</ID><TEMPLATE><SHARED><![CDATA[NO]]></SHARED></TEMPLATE></DATASTORE>` +
				`<DATASTORE><ID>100</ID><TEMPLATE><SHARED><![CDATA[YES]]></SHARED></TEMPLATE></DATASTORE><DATASTORE><ID>2</ID><TEMPLATE/></DATASTORE></DATASTORE_POOL>`
		},
		"one.system.config": func([]string) any {
			return `<OPENNEBULA_CONFIGURATION><DB><BACKEND><![CDATA[sqlite]]></BACKEND></DB><MONITORING_INTERVAL_HOST><![CDATA[60]]></MONITORING_INTERVAL_HOST></OPENNEBULA_CONFIGURATION>`
		},
		"one.hostpool.info": func([]string) any {
			return `<HOST_POOL><HOST><ID>1</ID><TEMPLATE><KEEPONE_DRAINED><![CDATA[yes]]></KEEPONE_DRAINED></TEMPLATE></HOST>` +
				`<HOST><ID>2</ID><TEMPLATE><KEEPONE_DRAINED><![CDATA[]]></KEEPONE_DRAINED></TEMPLATE></HOST></HOST_POOL>`
		},
		"one.host.update": func(arguments []string) any { sent = arguments; return 1 },
	}, "pa<ss&")
	if shared, err := client.SharedDatastores(t.Context()); err != nil || !reflect.DeepEqual(shared, map[int]bool{0: false, 2: false, 100: true}) {
		t.Errorf("SharedDatastores = %v, %v", shared, err)
	}
	if config, err := client.Configuration(t.Context()); err != nil || config.MonitoringInterval != time.Minute {
		t.Errorf("MonitoringInterval = %v, %v", config, err)
	}
	if drained, err := client.DrainedHosts(t.Context()); err != nil || !reflect.DeepEqual(drained, map[int]bool{1: true}) {
		t.Errorf("DrainedHosts = %v, %v", drained, err)
	}
	for drained, want := range map[bool]string{true: `KEEPONE_DRAINED="yes"`, false: `KEEPONE_DRAINED=""`} {
		if err := client.MarkDrained(t.Context(), 1, drained); err != nil || !reflect.DeepEqual(sent, []string{"1", want, "1"}) {
			t.Errorf("MarkDrained(%t) sent %q, %v", drained, sent, err)
		}
	}
}

func TestStateName(t *testing.T) {
	for want, state := range map[string][2]int{
		"RUNNING": {3, 3}, "POWEROFF": {8, 0}, "PROLOG_MIGRATE_UNKNOWN": {3, 60}, "state 7": {7, 0}, "state 99": {3, 99},
	} {
		if got := oned.StateName(state[0], state[1]); got != want {
			t.Errorf("StateName(%v) = %q, want %q", state, got, want)
		}
	}
}
