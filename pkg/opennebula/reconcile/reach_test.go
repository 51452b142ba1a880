package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// TestHostIsBack: a host without keepone stays in state ERROR for some minutes after it is back. It must not be fenced
// then, nor while the front-end has no network.
func TestHostIsBack(t *testing.T) {
	for says, c := range map[string]struct {
		heard  time.Duration // ago
		cutOff string
		order  Order
		needs  opennebula.Needs
	}{
		"is not proven off":                           {heard: time.Hour, order: OrderFence, needs: opennebula.NeedsCommand},
		"its monitoring data arrives":                 {heard: 20 * time.Second, needs: opennebula.NeedsOperator},
		"lost its network on n2: no carrier on cloud": {heard: time.Hour, cutOff: "no carrier on cloud", needs: opennebula.NeedsWait},
	} {
		f := afterFailover()
		f.Hosts[2].State = oned.HostError
		f.add(outside, oned.StateActive, oned.LCMUnknown)
		f.Reach = Reach{Holder: "n2", CutOff: c.cutOff, Clock: f.Wall, Heard: map[int]time.Time{outside: f.Wall.Add(-c.heard)}}
		found := Find(f)
		if len(found) != 1 || found[0].Order != c.order || found[0].Needs != c.needs || !strings.Contains(found[0].Reason, says) {
			t.Errorf("%s: %+v", says, found)
		}
	}
}

// The front-end runs on n2, and asks for the fence of kvm1.
func TestFenceNeedsAnotherMachineThatTheFrontEndReaches(t *testing.T) {
	const alone = "reaches no other host"
	for name, c := range map[string]struct {
		monitored []string
		heard     time.Duration // the age of the data of the last of them; 0: OpenNebula stores none
		cutOff    string
		want      string
	}{
		"another node":                    {monitored: []string{"n2", "n1"}},
		"another node, and n2 is no host": {monitored: []string{"n1"}},
		"its data is new":                 {monitored: []string{"n2", "n1"}, heard: time.Minute},
		"its data is old":                 {monitored: []string{"n2", "n1"}, heard: heardBefore, want: alone},
		"only its own node":               {monitored: []string{"n2"}, want: alone},
		"only the host itself":            {monitored: []string{"kvm1"}, want: alone},
		"its own node and a strange one":  {monitored: []string{"n2", "x"}},
		"a host that may be its node":     {monitored: []string{"x"}, want: alone},
		"two strange hosts":               {monitored: []string{"x", "y"}},
		"its network has no carrier":      {monitored: []string{"n2", "n1"}, cutOff: "no carrier", want: "lost its network on n2: no carrier"},
	} {
		f := afterFailover()
		f.Hosts = nil
		for id, name := range c.monitored {
			f.Hosts = append(f.Hosts, oned.Host{ID: id, Name: name, State: oned.HostMonitored})
		}
		f.Reach = Reach{Holder: "n2", CutOff: c.cutOff, Clock: wall}
		if c.heard > 0 {
			f.Reach.Heard = map[int]time.Time{len(f.Hosts) - 1: at(-c.heard)}
		}
		f.Hosts = append(f.Hosts, oned.Host{ID: 9, Name: "kvm1", State: oned.HostError})
		if got := f.Doubt("kvm1"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestMachineThatOpenNebulaDoesNotKnowIsNotFenced(t *testing.T) {
	if got := afterFailover().Doubt("kvm2"); got != "OpenNebula has no such host" {
		t.Error(got)
	}
}

func TestOnlyVMsThatAreMonitoredShowThatTheirHostRuns(t *testing.T) {
	f := afterFailover()
	f.add(outside, oned.StateActive, oned.LCMRunning)
	f.add(outside, oned.StateActive, oned.LCMUnknown)
	f.add(outside, oned.StateActive, oned.LCMProlog)
	f.add(outside, oned.StatePoweroff, oned.LCMRunning)
	f.add(0, oned.StateActive, oned.LCMRunning)
	if host, vms := f.HearsOf("kvm1"); host != outside || !slices.Equal(vms, []int{12, 13}) {
		t.Errorf("host %d, VMs %v", host, vms)
	}
	if _, vms := f.HearsOf("kvm2"); len(vms) > 0 {
		t.Errorf("an unknown machine has the VMs %v", vms)
	}
}
