package setup

import (
	"strings"
	"testing"
	"testing/synctest"
)

func TestDoctorWarnsOfTheBridgeBeforeTheSetup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.cluster.Has.Tables = nil
		m.cluster.Has.Spec.Services[0].Network.Bridge = "br0"
		m.cloud.Networks = "<VNET><NAME>public</NAME><BRIDGE>br0</BRIDGE><PHYDEV>eth0</PHYDEV><TEMPLATE><CONF>keep_empty_bridge=no</CONF></TEMPLATE></VNET>"
		lines := m.doctor(t.Context())
		if len(lines) != 1 || lines[0].OK || lines[0].What != "bridge of one" || !strings.Contains(lines[0].Text, "deletes the bridge br0") {
			t.Errorf("%+v", lines)
		}
	})
}
