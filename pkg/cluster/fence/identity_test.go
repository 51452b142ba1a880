package fence_test

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
)

// living has heartbeats of every node until it dies, and the machines' UUIDs.
type living struct {
	died     time.Time // zero: all live
	machines map[core.NodeName]string
}

func (w *living) Heard(core.NodeName) boottime.Time {
	heard := time.Now()
	if !w.died.IsZero() && w.died.Before(heard) {
		heard = w.died
	}
	return boottime.Time(heard.UnixNano())
}

func (w *living) Machines(context.Context, core.NodeName) map[core.NodeName]string {
	return maps.Clone(w.machines)
}

// readerOf has one node, n, behind m.
func readerOf(m *machine, guid string) *fence.Reader {
	return readerOfMachine(m, core.NodeSpec{Name: "n", Links: []netip.Addr{netip.IPv6Loopback()}, BMC: &core.BMCSpec{GUID: guid}})
}

func readerOfMachine(m *machine, spec core.NodeSpec) *fence.Reader {
	reader := fence.NewReader(func(core.NodeName, core.BMCSpec) (fence.Handle, error) { return m, nil })
	reader.Update([]core.NodeSpec{spec})
	return reader
}

// Which node a BMC belongs to: by the cluster document, or by the nodes' own UUIDs.
func TestIdentities(t *testing.T) {
	const ours = "a1234567-89ab-cdef-a123-456789abcd01"
	const swapped = "674523a1-ab89-efcd-a123-456789abcd01" // the same, as other tools print it
	for name, row := range map[string]struct {
		guid     string // in the cluster document
		machines map[core.NodeName]string
		sure     bool
		want     error
	}{
		"unknown everywhere":      {},
		"the document says":       {guid: ourGUID, sure: true},
		"the node says":           {machines: map[core.NodeName]string{"n": ours, "m": otherGUID}, sure: true},
		"the node says otherwise": {machines: map[core.NodeName]string{"n": swapped, "m": otherGUID}, sure: true},
		"it has another":          {machines: map[core.NodeName]string{"n": otherGUID}},
		"another node says":       {machines: map[core.NodeName]string{"n": otherGUID, "m": ours}, want: fence.ErrIdentity},
		"in the document as well": {guid: ourGUID, machines: map[core.NodeName]string{"m": ours}, want: fence.ErrIdentity},
		"all have the same":       {machines: map[core.NodeName]string{"n": ours, "m": ours}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := on()
				reader := readerOf(&m, row.guid)
				if err := reader.Ready(t.Context(), "n", &living{machines: row.machines}); !errors.Is(err, row.want) {
					t.Fatalf("Ready = %v, want %v", err, row.want)
				}
				if met := reader.Identities()["n"]; met.Verified != row.sure || met.GUID != ourGUID {
					t.Errorf("%+v", met)
				}
				m.off = true
				if _, err := reader.ReadOff(t.Context(), "n", gap); !errors.Is(err, row.want) {
					t.Errorf("ReadOff = %v, want %v", err, row.want)
				}
				m.guid = otherGUID // the addresses are swapped once the node is gone
				if _, err := reader.ReadOff(t.Context(), "n", gap); !errors.Is(err, fence.ErrIdentity) {
					t.Errorf("of another BMC: %v", err)
				}
			})
		})
	}
}

// A BMC that reported off while the node's heartbeats continued proves nothing and gets no order,
// until it is right again.
func TestOffOfTheLiving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := off()
		reader := readerOf(&m, ourGUID)
		for range 2 { // a second look changes nothing
			if err := reader.Ready(t.Context(), "n", &living{}); !errors.Is(err, fence.ErrIdentity) {
				t.Fatal(err)
			}
		}
		gone := &living{died: time.Now()}
		time.Sleep(time.Minute)
		_ = reader.Ready(t.Context(), "n", gone)
		if _, err := reader.ReadOff(t.Context(), "n", gap); !errors.Is(err, fence.ErrIdentity) {
			t.Errorf("its word counts: %v", err)
		}
		if state, err := reader.Power(t.Context(), "n"); !errors.Is(err, fence.ErrIdentity) {
			t.Errorf("%s, %v", state, err)
		}
		if bmc, _, err := reader.BMC("n"); err != nil || !errors.Is(bmc.Off(t.Context()), fence.ErrIdentity) || len(m.orders) > 0 {
			t.Errorf("it is given orders: %v", err)
		}
		m.off = false
		if err := reader.Ready(t.Context(), "n", &living{}); err != nil {
			t.Fatal(err)
		}
		m.off = true
		if _, err := reader.ReadOff(t.Context(), "n", gap); err != nil {
			t.Errorf("right again: %v", err)
		}
	})
}

// A power cut at the very moment of a look is no contradiction, though a heartbeat was on its way.
func TestOffOfTheDying(t *testing.T) {
	for _, after := range []time.Duration{-time.Hour, -900 * time.Millisecond, 0, 100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			m := off()
			reader := readerOf(&m, "")
			if err := reader.Ready(t.Context(), "n", &living{died: time.Now().Add(after)}); err != nil {
				t.Errorf("last heard %s after the look: %v", after, err)
			}
			if _, err := reader.ReadOff(t.Context(), "n", gap); err != nil {
				t.Error(err)
			}
		})
	}
}

// silent never has a heartbeat, like a host that does not run keepone.
type silent struct{ living }

func (*silent) Heard(core.NodeName) boottime.Time { return 0 }

// TestHostIdentity: the BMC of a host that does not run keepone must not be that of a node, or a fence of the
// host would power off the node.
func TestHostIdentity(t *testing.T) {
	for guid, want := range map[string]error{ourGUID: nil, otherGUID: fence.ErrIdentity} {
		synctest.Test(t, func(t *testing.T) {
			m := on()
			m.guid = guid
			reader := readerOfMachine(&m, core.NodeSpec{Name: "n", BMC: &core.BMCSpec{}})
			nodes := &silent{living{machines: map[core.NodeName]string{"n1": otherGUID}}}
			reader.Know(nodes)
			if _, err := reader.Power(t.Context(), "n"); !errors.Is(err, want) {
				t.Errorf("the first Power = %v, want %v", err, want)
			}
			if err := reader.Ready(t.Context(), "n", nodes); !errors.Is(err, want) {
				t.Fatalf("Ready = %v, want %v", err, want)
			}
			bmc, _, err := reader.BMC("n")
			if err != nil {
				t.Fatal(err)
			}
			if err := bmc.Off(t.Context()); !errors.Is(err, want) {
				t.Errorf("Off = %v, want %v", err, want)
			}
		})
	}
}

// TestSeenOn: a machine without heartbeats was on when its BMC last reported that.
func TestSeenOn(t *testing.T) {
	for _, links := range [][]netip.Addr{nil, {netip.IPv6Loopback()}} { // a host without keepone, and a node
		synctest.Test(t, func(t *testing.T) {
			m := on()
			reader := readerOfMachine(&m, core.NodeSpec{Name: "n", Links: links, BMC: &core.BMCSpec{}})
			for _, off := range []bool{false, true} {
				m.off = off
				if err := reader.Ready(t.Context(), "n", &silent{}); err != nil {
					t.Fatal(err)
				}
				if at := reader.SeenOn()["n"]; at == 0 || off != (boottime.Time(time.Now().UnixNano()).Sub(at) >= time.Minute) {
					t.Errorf("links %v, off %t: seen on at %d", links, off, at)
				}
				time.Sleep(time.Minute)
			}
		})
	}
}

// A slow BMC is right if the machine loses its power between the request and the response.
func TestPowerCutDuringASlowReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := off()
		m.slow = 2 * time.Second
		beforeTheResponse := time.Now().Add(2*m.slow - 100*time.Millisecond) // the identity is read first
		if err := readerOf(&m, "").Ready(t.Context(), "n", &living{died: beforeTheResponse}); err != nil {
			t.Error(err)
		}
	})
}
