package fence_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// guarded is a host whose guard sends a heartbeat twice a second. It asks the observer as keeponed does.
type guarded struct {
	*observe.Observer
	silent bool
}

func (g *guarded) Heard(name core.NodeName) boottime.Time {
	if sent := time.Now().Truncate(500 * time.Millisecond); !g.silent {
		g.HeardHost(guard.Arrival{At: boottime.Time(sent.UnixNano()), Heartbeat: guard.Heartbeat{Node: name, BootID: "b"}})
	}
	return g.LastHeard(name)
}

func (*guarded) Machines(context.Context, core.NodeName) map[core.NodeName]string { return nil }

func readerOfGuardedHost(m *machine) (*fence.Reader, *guarded) {
	host := &guarded{Observer: observe.New("a", 0, func() {})}
	reader := readerOfMachine(m, core.NodeSpec{Name: "kvm7", BMC: &core.BMCSpec{}})
	reader.Know(host)
	return reader, host
}

// The cluster document names an outlet that is not in use.
func TestOffOfALivingHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := off()
		reader, host := readerOfGuardedHost(&m)
		for _, silent := range []bool{false, true} {
			host.silent = silent
			time.Sleep(time.Minute)
			if err := reader.Ready(t.Context(), "kvm7", host); !errors.Is(err, fence.ErrIdentity) {
				t.Errorf("silent is %t: Ready = %v", silent, err)
			}
			if proof, err := reader.ReadOff(t.Context(), "kvm7", gap); err == nil {
				t.Errorf("silent is %t: the reading is a proof: %s", silent, proof.Reading)
			}
		}
		host.silent, m.off = false, false
		if err := reader.Ready(t.Context(), "kvm7", host); err != nil {
			t.Errorf("the device is right again: %v", err)
		}
	})
}

// The first use of a host's BMC comes just after the host has lost its power.
func TestOffOfADyingHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := off()
		reader, host := readerOfGuardedHost(&m)
		host.Heard("kvm7")
		host.silent = true
		if _, err := reader.ReadOff(t.Context(), "kvm7", gap); err != nil || reader.Identities()["kvm7"].GUID != ourGUID {
			t.Errorf("%v, identities %+v", err, reader.Identities())
		}
	})
}

func TestEachReadingOfOnIsReported(t *testing.T) {
	for name, read := range map[string]func(context.Context, *fence.Reader) error{
		"IsOff":   func(ctx context.Context, r *fence.Reader) error { _, err := r.IsOff(ctx, "n"); return err },
		"PowerOn": func(ctx context.Context, r *fence.Reader) error { return r.PowerOn(ctx, "n") },
	} {
		for _, nodes := range []fence.Nodes{&silent{}, &living{}} {
			synctest.Test(t, func(t *testing.T) {
				m := on()
				reader := readerOf(&m, ourGUID)
				reader.Know(nodes)
				readAt := core.Time(time.Now().UnixNano())
				if err := read(t.Context(), reader); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Hour)
				now := time.Now().UnixNano()
				at, seen := reader.SeenOnAt(core.Time(now), boottime.Time(now))["n"]
				if _, isSilent := nodes.(*silent); seen != isSilent || (seen && (at >= readAt || readAt.Sub(at) > 10*time.Second)) {
					t.Errorf("%s of a %T node: seen is %t, %s before the reading", name, nodes, seen, readAt.Sub(at))
				}
			})
		}
	}
}

func TestHostThatIsOffIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := off()
		reader, host := readerOfGuardedHost(&m)
		for _, step := range []struct{ silent, off, reported bool }{{true, false, false}, {true, true, true}, {false, true, false}, {true, true, false}} {
			time.Sleep(time.Minute)
			host.silent, m.off = step.silent, step.off
			_ = reader.Ready(t.Context(), "kvm7", host)
			now := time.Now().UnixNano()
			if _, reported := reader.SeenOffAt(core.Time(now), boottime.Time(now))["kvm7"]; reported != step.reported {
				t.Errorf("%+v: reported is %t", step, reported)
			}
		}
	})
}

// The first use of a host's BMC may be any call. Each one checks first that it is not the BMC of a node.
func TestFirstCallOfAHostsBMC(t *testing.T) {
	for guid, want := range map[string]error{ourGUID: nil, otherGUID: fence.ErrIdentity} {
		for name, call := range map[string]func(fence.BMC) error{
			"Off":      func(bmc fence.BMC) error { return bmc.Off(t.Context()) },
			"Identity": func(bmc fence.BMC) error { _, err := bmc.Identity(t.Context()); return err },
		} {
			m := on()
			m.guid = guid
			reader := readerOfMachine(&m, core.NodeSpec{Name: "kvm7", BMC: &core.BMCSpec{}})
			reader.Know(&silent{living{machines: map[core.NodeName]string{"n1": otherGUID}}})
			for range 2 {
				bmc, _, _ := reader.BMC("kvm7")
				if err := call(bmc); !errors.Is(err, want) || (want != nil && len(m.orders) > 0) {
					t.Errorf("%s: %v after %d orders, want %v", name, err, len(m.orders), want)
				}
			}
		}
	}
}

func TestMachineWithoutABMC(t *testing.T) {
	m := on()
	reader := readerOf(&m, "")
	_, readOff := reader.ReadOff(t.Context(), "other", gap)
	_, isOff := reader.IsOff(t.Context(), "other")
	for i, err := range []error{readOff, isOff, reader.PowerOn(t.Context(), "other"), reader.Ready(t.Context(), "other", &silent{})} {
		if !errors.Is(err, fence.ErrNoBMC) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

type fixedMachines struct{ *guarded }

func (fixedMachines) Machines(context.Context, core.NodeName) map[core.NodeName]string {
	return map[core.NodeName]string{"n1": ourGUID}
}

func TestDyingHostWithTheBMCOfANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := off()
		reader, host := readerOfGuardedHost(&m)
		host.Heard("kvm7")
		host.silent = true
		if err := reader.Ready(t.Context(), "kvm7", fixedMachines{host}); !errors.Is(err, fence.ErrIdentity) {
			t.Errorf("Ready = %v", err)
		}
	})
}
