package core

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestVolumeNames(t *testing.T) {
	for _, c := range []struct {
		volume    VolumeSpec
		name      string
		snapshots bool
	}{
		{VolumeSpec{Pool: "p", Image: "i"}, "p/i", true},
		{VolumeSpec{Pool: "p", Namespace: "n", Image: "i"}, "p/n/i", true},
		{VolumeSpec{LUN: LUNPrefix + "60ab"}, "wwn-0x60ab", false},
		{VolumeSpec{LUN: SCSIPrefix + "1IET_1"}, "scsi-1IET_1", false},
		{VolumeSpec{LUN: LUNPrefix + "60ab", Thin: true}, "wwn-0x60ab", true},
	} {
		if c.volume.Name() != c.name || c.volume.HasSnapshots() != c.snapshots {
			t.Errorf("%+v: name %s, snapshots %t", c.volume, c.volume.Name(), c.volume.HasSnapshots())
		}
	}
}

// A cluster with only LUNs may have no Ceph that could be asked.
func TestUsesCeph(t *testing.T) {
	lun, image := ServiceSpec{Volume: VolumeSpec{LUN: LUNPrefix + "1"}}, ServiceSpec{}
	for name, c := range map[string]struct {
		services []ServiceSpec
		want     bool
	}{
		"no service yet": {nil, true},
		"only LUNs":      {[]ServiceSpec{lun}, false},
		"both kinds":     {[]ServiceSpec{lun, image}, true},
	} {
		if spec := (Spec{Services: c.services}); spec.UsesCeph() != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestUPSFeedsAllNodesUnlessItListsSome(t *testing.T) {
	some := UPSSpec{Nodes: []NodeName{"a"}}
	if !(UPSSpec{}).Feeds("b") || !some.Feeds("a") || some.Feeds("b") {
		t.Errorf("without a list %t, listed %t, not listed %t", UPSSpec{}.Feeds("b"), some.Feeds("a"), some.Feeds("b"))
	}
}

func TestGUIDAppliesToOneDevice(t *testing.T) {
	devices := []FenceDevice{{Agent: "fence_apc_snmp"}, {Agent: "fence_redfish"}}
	for name, c := range map[string]struct {
		bmc  BMCSpec
		want int
	}{
		"the BMC comes first": {BMCSpec{Address: "bmc", Devices: devices}, -1},
		"Redfish":             {BMCSpec{Devices: devices}, 1},
		"only an outlet":      {BMCSpec{Devices: devices[:1]}, -1},
	} {
		if got := c.bmc.IdentifiedDevice(); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestProbesAreSplitByAction(t *testing.T) {
	svc := ServiceSpec{Probes: []ProbeSpec{
		{Kind: "http", Port: 2616, Path: "/"},
		{Kind: "exec", Command: []string{"/bin/check", "-q"}, Action: ActionWarn},
	}}
	for warnOnly, want := range map[bool]string{false: "http:2616", true: "exec:/bin/check"} {
		if got := svc.WithProbes(warnOnly).Probes; len(got) != 1 || got[0].Label() != want {
			t.Errorf("warn only %t: got %+v, want %s", warnOnly, got, want)
		}
	}
}

// Only a front-end may have hosts fenced.
func TestFrontEndIsKnownByItsProbes(t *testing.T) {
	for name, c := range map[string]struct {
		probe    ProbeSpec
		software string
		login    bool
	}{
		"with a login":   {ProbeSpec{Kind: "opennebula", User: "u", Password: "p"}, "OpenNebula", true},
		"without a user": {ProbeSpec{Kind: "opennebula"}, "OpenNebula", true},
		"Raft status":    {ProbeSpec{Kind: "raftstatus"}, "OpenNebula", false},
		"a web server":   {ProbeSpec{Kind: "http", User: "u", Password: "p"}, "the service", false},
	} {
		spec := Spec{Services: []ServiceSpec{{Name: "one", Probes: []ProbeSpec{c.probe}}}}
		if spec.Software("one") != c.software || spec.Services[0].HasLogin() != c.login {
			t.Errorf("%s: runs %s, login %t", name, spec.Software("one"), spec.Services[0].HasLogin())
		}
		if got := spec.Software("removed"); got != "the service" {
			t.Errorf("a removed service runs %s", got)
		}
	}
}

func TestMayHold(t *testing.T) {
	spec := testSpec("a b w+w", "one", "two")
	spec.Service("two").Nodes = []NodeName{"b"}
	for service, want := range map[ServiceName][]NodeName{"one": {"a", "b"}, "two": {"b"}, "removed": nil} {
		for _, node := range []NodeName{"a", "b", "w", "removed"} {
			if got := spec.MayHold(node, service); got != slices.Contains(want, node) {
				t.Errorf("%s may hold %s: %t", node, service, got)
			}
		}
	}
}

// Pacemaker may take a storage proof for a fence only if every service does.
func TestClientScopeNeedsStorageToBeEnough(t *testing.T) {
	storageOnly := editSpec(func(s *Spec) { s.Fencing = Policy{Require: RequireAll, Proofs: []ProofKind{ProofStorage}} })
	checkValues(t, func(x *situation) bool { return x.s.acceptsClientScope() }, variants[bool]{
		"any of BMC and storage": expect(true),
		"all of only storage":    expect(true, storageOnly),
		"all of both":            expect(false, withPolicy("both")),
		"only the BMC":           expect(false, withPolicy("bmc-only")),
		"not configured":         expect(false, editSpec(func(s *Spec) { s.ClientScope = false })),
		"without Pacemaker":      expect(false, editSpec(func(s *Spec) { s.Manager = ManagerKeepone })),
	}, underPacemaker, acceptsClientScope)
}

func acceptsClientScope(x *situation) { x.s.Spec.ClientScope = true }

func TestNeedsHuman(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.s.NeedsHuman("c") }, variants[string]{
		"no BMC":              expect("until an operator confirms", underPacemaker, lacksBMC("c")),
		"a BMC":               expect("", underPacemaker),
		"no Pacemaker":        expect("", lacksBMC("c")),
		"not in the document": expect("", underPacemaker, editSpec(func(s *Spec) { s.Nodes = s.Nodes[:2] })),
		"storage is enough":   expect("", underPacemaker, lacksBMC("c"), acceptsClientScope),
	})
}

func TestManagedStartLimit(t *testing.T) {
	var removed *ServiceSpec
	slow := &ServiceSpec{StartLimit: time.Hour}
	if removed.ManagedStartLimit() != managedStartTimeout || slow.ManagedStartLimit() <= slow.StartLimit {
		t.Errorf("a removed service has %s, a slow one %s", removed.ManagedStartLimit(), slow.ManagedStartLimit())
	}
}

func TestTargetWantsItsSeveritiesAndServices(t *testing.T) {
	all := NotifySpec{Severity: SeverityWarning}
	some := NotifySpec{Severity: SeverityWarning, Services: []ServiceName{"one"}}
	for name, c := range map[string]struct {
		target   NotifySpec
		severity Severity
		service  ServiceName
		want     bool
	}{
		"its severity":            {all, SeverityWarning, "two", true},
		"a higher one":            {all, SeverityCritical, "two", true},
		"a lower one":             {all, SeverityInfo, "two", false},
		"a listed service":        {some, SeverityWarning, "one", true},
		"another service":         {some, SeverityCritical, "two", false},
		"an event of the cluster": {some, SeverityWarning, "", true},
	} {
		if c.target.Wants(c.severity, c.service) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestWWN(t *testing.T) {
	for lun, want := range map[string]string{LUNPrefix + "60ab": "60ab", SCSIPrefix + "260ab": "", "": ""} {
		if got := (VolumeSpec{LUN: lun}).WWN(); got != want {
			t.Errorf("%q has the WWN %q, want %q", lun, got, want)
		}
	}
}

// Callers look up each machine in turn, so a lookup that copies all machines makes their work quadratic.
func TestMachineCopiesOnlyItsResult(t *testing.T) {
	spec := Spec{Nodes: []NodeSpec{{Name: "n1"}}}
	for i := range 100 {
		spec.Hosts = append(spec.Hosts, HostSpec{Name: NodeName(fmt.Sprint("kvm", i)), HostName: fmt.Sprint("host", i)})
	}
	var found *NodeSpec
	allocations := testing.AllocsPerRun(10, func() { found = spec.Machine("kvm99") })
	if found == nil || found.HostName != "host99" || allocations > 1 {
		t.Errorf("found %+v with %.0f allocations", found, allocations)
	}
	spec.Machine("n1").HostName = "changed"
	if spec.Nodes[0].HostName != "" {
		t.Error("a change of the result has changed the spec")
	}
	if unknown := spec.Machine("n2"); unknown != nil {
		t.Errorf("found %+v for an unknown name", unknown)
	}
}
