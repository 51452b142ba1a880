package ovs

import (
	"os"
	"slices"
	"testing"
)

// TestCapturedSwitch reads a response of Open vSwitch 3.1. br0 has the bond bond0 (trunks 10 and 20, both links without a
// carrier), the internal port mgmt (tag 10), the fake bridge fake20, a VM's tap device, and a port whose device is gone.
func TestCapturedSwitch(t *testing.T) {
	text, err := os.ReadFile("testdata/select.json")
	if err != nil {
		t.Fatal(err)
	}
	s, err := parse(text)
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Bridges(); !slices.Equal(got, []string{"br0", "fake20"}) {
		t.Errorf("bridges: %v", got)
	}
	if got, _ := s.Default("fake20"); got != (Network{"br0", 20}) {
		t.Errorf("the fake bridge is %v", got)
	}
	if got := s.InternalPorts(Network{"br0", 10}); !slices.Equal(got, []string{"mgmt"}) {
		t.Errorf("internal ports: %v", got)
	}
	for vlan, want := range map[int]Connection{
		20: {Uplinks: 1, Problem: "no link of bond0 has a carrier (eno1, eno2)"},
		30: {},
		40: {Uplinks: 1, Problem: "Open vSwitch can't use gone: could not open network device gone (No such device)"},
	} {
		if got := s.Connection(Network{"br0", vlan}, noVMs); got != want {
			t.Errorf("VLAN %d: %+v", vlan, got)
		}
	}
}

func noVMs(string) bool { return false }

func TestResponseNotUnderstood(t *testing.T) {
	for _, text := range []string{
		`{}`,
		`[{"rows": []}]`,
		`[{"rows": []}, {"error": "syntax error", "details": "no such column"}, null]`,
		`[{"rows": []}, {"rows": [{"tag": "20"}]}, {"rows": []}]`,
		`[{"rows": []}, {"rows": []}, {"rows": [{"options": ["set", []]}]}]`,
	} {
		if _, err := parse([]byte(text)); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

// TestVLANModes: whether VLAN 20 of br0 reaches an uplink that has no carrier.
func TestVLANModes(t *testing.T) {
	nic := func(bridge, mode string, tag int, trunks ...int) port {
		return port{name: "eno1", bridge: bridge, mode: mode, tag: tag, trunks: trunks, interfaces: []device{{name: "eno1", driver: "ixgbe", up: true}}}
	}
	patch := func(bridge, to, mode string, tag int) port {
		d := device{name: bridge + "-" + to, kind: "patch", peer: to + "-" + bridge, up: true, carrier: true}
		return port{name: d.name, bridge: bridge, mode: mode, tag: tag, interfaces: []device{d}}
	}
	vm := func(d device) port {
		d.up, d.carrier = true, true
		return port{name: d.name, bridge: "br0", mode: modeTrunk, interfaces: []device{d}}
	}
	trunk, back := patch("br0", "ex", modeTrunk, 0), patch("ex", "br0", modeTrunk, 0)
	for name, c := range map[string]struct {
		ports   []port
		reaches bool
	}{
		"trunk of all VLANs":       {[]port{nic("br0", modeTrunk, 0)}, true},
		"trunk of other VLANs":     {[]port{nic("br0", modeTrunk, 0, 10, 30)}, false},
		"a trunk ignores its tag":  {[]port{nic("br0", modeTrunk, 20, 10)}, false},
		"access port":              {[]port{nic("br0", modeAccess, 20)}, true},
		"access to another VLAN":   {[]port{nic("br0", modeAccess, 10)}, false},
		"native VLAN":              {[]port{nic("br0", modeNativeUntagged, 20, 10)}, true},
		"tagged native VLAN":       {[]port{nic("br0", modeNativeTagged, 20, 10)}, true},
		"beside the native VLAN":   {[]port{nic("br0", modeNativeUntagged, 10, 20)}, true},
		"another bridge":           {[]port{nic("ex", modeTrunk, 0)}, false},
		"patch":                    {[]port{trunk, back, nic("ex", modeTrunk, 0, 20)}, true},
		"patch without its peer":   {[]port{trunk, nic("ex", modeTrunk, 0)}, false},
		"patch to an access port":  {[]port{trunk, patch("ex", "br0", modeAccess, 20), nic("ex", modeTrunk, 0)}, false},
		"patch that changes a tag": {[]port{patch("br0", "ex", modeAccess, 20), patch("ex", "br0", modeAccess, 7), nic("ex", modeTrunk, 0, 7)}, true},
		"patch into QinQ":          {[]port{trunk, patch("ex", "br0", modeTunnel, 7), nic("ex", modeTrunk, 0, 7)}, true},
		"guests have a carrier": {[]port{
			nic("br0", modeTrunk, 0), vm(device{name: "one-1-0", driver: "tun"}), vm(device{name: "one-2-0", kind: "dpdkvhostuserclient"}),
			vm(device{name: "veth7", driver: "veth"}), vm(device{name: "br0", kind: "internal"}),
		}, true},
	} {
		var want Connection
		if c.reaches {
			want = Connection{Uplinks: 1, Problem: "eno1 has no carrier"}
		}
		if got := (Switch{c.ports}).Connection(Network{"br0", 20}, noVMs); got != want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
