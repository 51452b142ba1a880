package ceph

import (
	"fmt"
	"testing"
)

func TestMonitorAddresses(t *testing.T) {
	for conf, want := range map[string]string{
		"[global]\nmon_host = [v2:10.0.0.1:3300/0,v1:10.0.0.1:6789/0] [v2:10.0.0.2:3300/0,v1:10.0.0.2:6789/0]\n": "[10.0.0.1 10.0.0.2]",
		"mon host = 10.0.0.1,10.0.0.2:6789, mon-c # old\n":                                                       "[10.0.0.1 10.0.0.2]",
		"mon-host = [v2:[2001:db8::1]:3300,v1:[2001:db8::1]:6789]; [2001:db8::2]\r\n":                            "[2001:db8::1 2001:db8::2]",
		"mon_initial_members = 10.0.0.9\nfsid = 1\n":                                                             "[]",
	} {
		if got := fmt.Sprint(MonitorAddresses(conf)); got != want {
			t.Errorf("%s: %s, want %s", conf, got, want)
		}
	}
}
