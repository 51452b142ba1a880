package hostfence

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
)

// fakeProber is the network and the share of the VMs of n1.
type fakeProber struct {
	isUnconnected, responds bool
	err                     error
	// stamp returns that of every file after some time of silence. Without it there is no share.
	stamp func(time.Duration) (string, error)

	began  time.Time
	probes atomic.Int32
}

func (p *fakeProber) IsConnected(oned.Address) bool { return !p.isUnconnected }

func (p *fakeProber) Responds(context.Context, oned.Address) (bool, error) {
	p.probes.Add(1)
	return p.responds, p.err
}

func (p *fakeProber) Stamps(_ context.Context, files []string) (map[string]string, error) {
	if p.stamp == nil {
		return nil, nil
	}
	stamp, err := p.stamp(time.Since(p.began))
	if err != nil {
		return nil, err
	}
	return map[string]string{files[0]: stamp}, nil
}

// signsRig is the daemon of n2, whose front-end has recorded VMs on the silent node n1.
type signsRig struct {
	*Server
	t       *testing.T
	cluster *accesstest.Cluster
	reads   int // of a VM's traces
}

func vmOn(host string, id int, images ...string) protection.VM {
	return protection.VM{VM: oned.VM{ID: id, Host: host, State: oned.StateActive, LCM: oned.LCMRunning}, Details: &oned.Details{Needs: oned.Needs{Images: images}}}
}

func newSignsRig(t *testing.T, prober *fakeProber, vms ...protection.VM) *signsRig {
	s, cluster, _ := newCloud(t, "")
	r := &signsRig{Server: s, t: t, cluster: cluster}
	prober.began = time.Now()
	s.Prober = prober
	s.OwnView = func(core.State) core.View { return cluster.Facts(t.Context()).View }
	s.ListDomains = func(context.Context) (libvirt.Domains, error) { return nil, nil }
	s.ReadTraces = func(_ context.Context, _ core.ServiceName, ids []int) (map[int]oned.Traces, error) {
		all := map[int]oned.Traces{}
		for _, id := range ids {
			r.reads++
			all[id] = oned.Traces{Addresses: []oned.Address{{IP: netip.AddrFrom4([4]byte{192, 0, 2, byte(id)})}}, Files: []string{fmt.Sprintf("/%d/disk.0", id)}}
		}
		return all, nil
	}
	r.record(vms...)
	var watching sync.WaitGroup
	watching.Go(func() { s.WatchDiskFiles(t.Context()) })
	t.Cleanup(watching.Wait)
	return r
}

func (r *signsRig) record(vms ...protection.VM) {
	if err := r.RecordTraces(r.t.Context(), "one", vms); err != nil {
		r.t.Fatal(err)
	}
}

// verdict returns the gate's verdict on a power-off of n1 that nothing but the impact can prevent.
func (r *signsRig) verdict() core.Verdict {
	state := r.cluster.State()
	impact := r.ImpactOf(r.t.Context(), state, "n1")
	return core.Gate(&state, r.OwnView(state), r.cluster.Now(), core.Intervention{Kind: core.PowerOffForVMs, Machine: "n1", Impact: &impact})
}

func changesEvery(period, until time.Duration) func(time.Duration) (string, error) {
	return func(age time.Duration) (string, error) { return fmt.Sprint(int(min(age, until) / period)), nil }
}

func TestVMsOutsideCephSpareTheirHost(t *testing.T) {
	hangs := func(time.Duration) (string, error) { return "", context.DeadlineExceeded }
	for name, c := range map[string]struct {
		prober *fakeProber
		says   string // empty: the host is powered off
	}{
		"the host hangs":                {&fakeProber{stamp: changesEvery(time.Hour, time.Hour)}, ""},
		"a VM responds":                 {&fakeProber{responds: true}, "one responds at 192.0.2.7"},
		"a VM seldom writes":            {&fakeProber{stamp: changesEvery(25*time.Second, time.Hour)}, "one writes to /7/disk.0"},
		"somebody touches the file":     {&fakeProber{stamp: changesEvery(25*time.Second, 30*time.Second)}, ""},
		"the share waits for the fence": {&fakeProber{stamp: hangs}, ""},
		"no node has network or share":  {&fakeProber{isUnconnected: true, responds: true}, ""},
		"the probe fails":               {&fakeProber{err: accesstest.ErrBroken}, "n2 can't probe its VMs"},
		"only the probe fails":          {&fakeProber{err: accesstest.ErrBroken, stamp: changesEvery(time.Hour, time.Hour)}, ""},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newSignsRig(t, c.prober, vmOn("n1", 7))
			time.Sleep(core.DefaultGuestsAfter + time.Second)
			began := time.Now()
			if v := r.verdict(); v.Allows() != (c.says == "") || !strings.Contains(v.Reason, c.says) || time.Since(began) > 0 {
				t.Errorf("after %s: %+v", time.Since(began), v)
			}
		})
	}
}

// Neither a VM that has stopped nor a probe that keeps failing spares a host for good.
func TestHostOutsideCephIsSparedForALimitedTime(t *testing.T) {
	for name, c := range map[string]struct {
		prober *fakeProber
		until  time.Duration
	}{
		"the probe keeps failing": {&fakeProber{err: accesstest.ErrBroken}, 2 * core.DefaultGuestsAfter},
		"the writes stop":         {&fakeProber{stamp: changesEvery(time.Second, time.Minute)}, time.Minute + 2*core.DefaultGuestsAfter},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newSignsRig(t, c.prober, vmOn("n1", 7))
			time.Sleep(core.DefaultGuestsAfter)
			for !r.verdict().Allows() && time.Since(c.prober.began) < time.Hour {
				time.Sleep(5 * time.Second)
			}
			if took := time.Since(c.prober.began); took != c.until {
				t.Errorf("the host is spared for %s, expected %s", took, c.until)
			}
		})
	}
}

func TestSignsOfOtherMachinesDoNotCount(t *testing.T) {
	accesstest.InBubble(t, "the VM has migrated since it was recorded", func(t *testing.T) {
		r := newSignsRig(t, &fakeProber{responds: true}, vmOn("n1", 7))
		r.ListDomains = func(context.Context) (libvirt.Domains, error) { return libvirt.Domains{7: false}, nil }
		if v := r.verdict(); !v.Allows() {
			t.Errorf("%+v", v)
		}
	})
	accesstest.InBubble(t, "the VM is migrating", func(t *testing.T) {
		vm := vmOn("n1", 7)
		vm.LCM = 4 // MIGRATE
		if v := newSignsRig(t, &fakeProber{responds: true}, vm).verdict(); !v.Allows() {
			t.Errorf("%+v", v)
		}
	})
	accesstest.InBubble(t, "the VM has lost its disk on Ceph", func(t *testing.T) {
		if v := newSignsRig(t, &fakeProber{responds: true}, vmOn("n1", 7, "one/disk")).verdict(); !v.Allows() {
			t.Errorf("%+v", v)
		}
	})
}

func TestTracesFollowTheVMs(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		var vms []protection.VM
		for id := range 20 {
			vms = append(vms, vmOn("n1", id))
		}
		prober := &fakeProber{}
		r := newSignsRig(t, prober, vms...)
		rows := func() map[string]core.Row { return new(r.cluster.State()).Rows(vmTraces.Name) }
		first := rows()["one/n1"]
		r.record(vms...)
		if r.reads != tracedPerMachine || rows()["one/n1"].Version != first.Version {
			t.Errorf("after %d reads of unchanged VMs: %+v", r.reads, rows())
		}
		if r.verdict(); prober.probes.Load() != addressesProbed {
			t.Errorf("%d addresses are probed", prober.probes.Load())
		}
		r.record(vmOn("n3", 1), vmOn("unknown", 2))
		if _, has := rows()["one/n3"]; !has || len(rows()) != 1 {
			t.Errorf("after a migration: %+v", rows())
		}
	})
}
