package oned_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

func TestHostsHeard(t *testing.T) {
	client := connect(t, answers{
		"one.hostpool.monitoring": func(arguments []string) any {
			if !reflect.DeepEqual(arguments, []string{"0"}) {
				t.Errorf("arguments %q", arguments)
			}
			return `<MONITORING_DATA><MONITORING><TIMESTAMP>1767230001</TIMESTAMP><ID>3</ID><CAPACITY><FREE_CPU>394</FREE_CPU></CAPACITY></MONITORING>` +
				`<MONITORING><TIMESTAMP>1767230005</TIMESTAMP><ID>0</ID></MONITORING></MONITORING_DATA>`
		},
		"one.vm.info": func([]string) any { return `<VM><ID>12</ID><LAST_POLL>1767230007</LAST_POLL></VM>` },
	}, "pa<ss&")
	want := map[int]time.Time{3: time.Unix(1767230001, 0), 0: time.Unix(1767230005, 0)}
	if got, err := client.HostsHeard(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("HostsHeard = %v, %v", got, err)
	}
	if got, err := client.Details(t.Context(), 12); err != nil || !got.Heard.Equal(time.Unix(1767230007, 0)) {
		t.Errorf("Details = %+v, %v", got, err)
	}
}

// TestConfigurationNotPermitted: up to OpenNebula 6.8 only users with the primary group oneadmin may read the
// configuration.
func TestConfigurationNotPermitted(t *testing.T) {
	client := connect(t, answers{"one.system.config": func([]string) any {
		return refusal{0x200, "The oned configuration can only be retrieved by users in the oneadmin group"}
	}}, "pa<ss&")
	if config, err := client.Configuration(t.Context()); err != nil || config.MonitoringInterval != 0 {
		t.Errorf("MonitoringInterval = %s, %v", config, err)
	}
	wrong := connect(t, answers{}, "another")
	if _, err := wrong.Configuration(t.Context()); err == nil || !strings.Contains(err.Error(), oned.ErrLogin.Error()) {
		t.Errorf("with a wrong password: %v", err)
	}
}
