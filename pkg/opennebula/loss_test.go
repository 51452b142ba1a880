package opennebula

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func seconds(n int) core.Time { return core.Time(time.Duration(n) * time.Second) }

func TestRestartsNeedsASetupAndNoHook(t *testing.T) {
	setup := map[core.TableName]map[string]core.Row{Setups.Name: {"one": {Value: `{"Since":5}`}}}
	for name, c := range map[string]struct {
		services []core.ServiceSpec
		tables   map[core.TableName]map[string]core.Row
		want     bool
	}{
		"after the setup":         {[]core.ServiceSpec{{Name: "one"}}, setup, true},
		"before the setup":        {[]core.ServiceSpec{{Name: "one"}}, nil, false},
		"left to the host hook":   {[]core.ServiceSpec{{Name: "one", Guests: core.GuestsSpec{ByHook: true}}}, setup, false},
		"the service was removed": {nil, setup, false},
	} {
		state := core.State{Spec: core.Spec{Services: c.services}, Tables: c.tables}
		if _, got := Restarts(&state, "one"); got != c.want {
			t.Errorf("%s: %t, want %t", name, got, c.want)
		}
	}
}

func TestPhasesAddUpToTheOutage(t *testing.T) {
	times := LossTimes{Heard: seconds(10), Noticed: seconds(12), Proven: seconds(15), Ready: seconds(16)}
	if phases := times.Phases(); phases != nil {
		t.Errorf("phases before any VM runs: %+v", phases)
	}
	times.Ran = seconds(20)
	want := core.Phases{Detect: 2 * time.Second, Fence: 3 * time.Second, Storage: time.Second, Start: 4 * time.Second}
	if phases := times.Phases(); phases == nil || *phases != want {
		t.Errorf("%+v, want %+v", phases, want)
	}
}

func TestVMsShareAGroupOnlyWithTheSameRemedyAndReason(t *testing.T) {
	groups := AddWait(nil, ForHost, "no room", 1, "a")
	groups = AddWait(groups, ForCapacity, "no room", 2, "b")
	groups = AddWait(groups, ForHost, "local disks", 3, "c")
	groups = AddWait(groups, ForHost, "no room", 4, "d")
	var texts []string
	for _, group := range groups {
		texts = append(texts, group.Text())
	}
	if want := []string{"VMs a, d: no room", "VM b: no room", "VM c: local disks"}; !slices.Equal(texts, want) {
		t.Errorf("%q, want %q", texts, want)
	}
}

func TestEventSaysWhatBecameOfTheVMs(t *testing.T) {
	ranOn := func(took int, hosts ...string) Loss {
		loss := Loss{Down: 1, Running: map[string][]int{}, Times: LossTimes{Ran: seconds(took)}}
		for vm, host := range hosts {
			loss.Running[host] = []int{vm}
		}
		return loss
	}
	web := []string{"web"}
	noRoom := AddWait(nil, ForCapacity, "no room", 7, "web")
	for want, loss := range map[string]Loss{
		"no VM of n1 waits for a restart any more":        {Down: 1},
		"1 VM of n1 runs again on a after 9 s":            ranOn(9, "a"),
		"3 VMs of n1 run again on a, b and c after 5 min": ranOn(300, "a", "b", "c"),
		"5 VMs of n1 run again on 5 hosts after 119 s":    ranOn(119, "a", "b", "c", "d", "e"),

		"1 VM of n1 waits for its fence. OpenNebula has not started VM web yet": {Open: true, Pending: []int{7}, Names: web},
		"1 VM of n1 is being started. OpenNebula has not started VM web yet":    {Down: 1, Open: true, Pending: []int{7}, Names: web},
		"2 VMs of n1 are being started. OpenNebula has not started 2 VMs yet":   {Remaining: Remaining{VMs: []int{7, 8}}},

		"1 VM of n1 may be down. It is silent. Check it": {Open: true, Pending: []int{7}, Obstacle: "It is silent", Advice: "Check it"},
		"1 VM of n1 can't start. No libvirt":             {Down: 1, Open: true, Pending: []int{7}, Obstacle: "No libvirt"},
		"n1 is not back in use in OpenNebula. No agent":  {Down: 1, Open: true, Obstacle: "No agent"},
		"n1 is not back in use in OpenNebula. Two hosts": {Open: true, Obstacle: "Two hosts"},
		"1 VM of n1 waits for capacity. VM web: no room": {Down: 1, Open: true, Pending: []int{7}, Waits: noRoom},
		"1 VM of n1 waits for n1. VM db: local disks":    {Open: true, Remaining: Remaining{VMs: []int{8}, Waits: AddWait(nil, ForHost, "local disks", 8, "db")}},
	} {
		if got := loss.Reason("n1"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
