//go:build cgo && lab

package rbd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/storage/takeover/takeovertest"
)

var cluster *cephtest.Cluster

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) {
		dir, err := os.MkdirTemp("", "keepone-ceph-")
		if err != nil {
			return nil, err
		}
		if cluster, err = cephtest.Start(dir); err != nil {
			return nil, err
		}
		return func() { _ = cluster.Stop() }, nil
	}))
}

var images atomic.Int64

// freshImage creates an image. `rbd create` has no time limit of its own, and has hung once for
// minutes. If that happens, the log gets Ceph's state, and a second attempt shows whether it lasts.
func freshImage(t *testing.T, args ...string) core.VolumeSpec {
	t.Helper()
	if len(args) == 0 {
		args = []string{"--size", "64M"}
	}
	for attempt := 1; ; attempt++ {
		v := core.VolumeSpec{Pool: cephtest.Pool, Image: fmt.Sprintf("i%d", images.Add(1)), FS: "ext4", Mapper: "librbd"}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		out, err := cluster.Run(ctx, "rbd", append([]string{"create", v.Name()}, args...)...)
		cancel()
		if err == nil {
			return v
		}
		if attempt == 2 || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Fatalf("create image: %v %s", err, out)
		}
		t.Logf("create image: %v %s\n%s", err, out, tool(t, "ceph", "osd", "dump"))
	}
}

func control(t *testing.T, user string) *Conn {
	t.Helper()
	c, err := Control(cluster.Client(user))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func wantCode(t *testing.T, err error, want fault.Code) {
	t.Helper()
	var failure *fault.Failure
	if !errors.As(err, &failure) || failure.Code != want {
		t.Fatalf("error %v, want code %s", err, want)
	}
}

type world struct{ volume core.VolumeSpec }

func (w world) Control(t *testing.T) takeover.Image {
	img, err := control(t, "ha").Open(w.volume)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = img.Close() })
	return img
}

type holder struct{ *Holder }

func (w world) Holder(t *testing.T) takeovertest.Holder {
	c, err := Data(cluster.Client("ha"))
	if err != nil {
		t.Fatal(err)
	}
	h, err := c.Hold(w.volume)
	if err == nil {
		err = h.Open()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	return holder{h}
}

const object = 4 << 20

func (h holder) Write(index int, value string) error {
	if _, err := h.WriteAt([]byte(value), int64(index)*object); err != nil {
		return err
	}
	return h.Flush()
}

func (h holder) Read(index int) (string, error) {
	buf := make([]byte, 4)
	_, err := h.ReadAt(buf, int64(index)*object)
	return string(buf), err
}

func TestTakeover(t *testing.T) {
	takeovertest.Run(t, netip.MustParseAddr("127.0.0.1"), func(t *testing.T) takeovertest.World {
		return world{freshImage(t)}
	})
}

// TestLostWriteIsKnown: a client is cut off while it writes and flushes. After a successful flush
// the next client must find the data (I8), however long after the write the flush came. librbd's
// own cache would acknowledge writes early and forget their errors.
func TestLostWriteIsKnown(t *testing.T) {
	const rounds = 40 // without the settings, one in 20 has lost something
	for round := range rounds {
		w := world{freshImage(t)}
		h := w.Holder(t).(holder)
		if err := takeover.Acquire(t.Context(), h, 1, func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		flushed := make(chan int)
		go func() {
			n := 0
			for ; n < 10000; n++ {
				if _, err := h.WriteAt([]byte("kept"), int64(n)*4096); err != nil {
					break
				}
				time.Sleep(time.Duration(n%4) * time.Millisecond)
				if h.Flush() != nil {
					break
				}
			}
			flushed <- n
		}()
		img := w.Control(t)
		if _, err := takeover.CutOff(t.Context(), img, storage.CutOff{Volume: w.volume, Epoch: 2, Addresses: []string{h.Address()}}); err != nil {
			t.Fatal(err)
		}
		n := <-flushed
		next := w.Holder(t).(holder)
		if err := takeover.Acquire(t.Context(), next, 2, func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 4)
		for i := range n {
			if _, err := next.ReadAt(buf, int64(i)*4096); err != nil || string(buf) != "kept" {
				t.Errorf("round %d: write %d of %d, which a flush said OK of, is not there: %q, %v", round, i, n, buf, err)
			}
		}
	}
}

func TestInspect(t *testing.T) {
	c := control(t, "ha")
	v := freshImage(t)
	seen, err := c.Inspect(v)
	if err != nil || seen.Size != 64<<20 || seen.Epoch != 0 || len(seen.Owners)+len(seen.Watchers) != 0 {
		t.Fatalf("inspect: %+v, %v", seen, err)
	}
	h := world{v}.Holder(t)
	if err := takeover.Acquire(t.Context(), h, 7, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	seen, err = c.Inspect(v)
	if err != nil || seen.Epoch != 7 || len(seen.Owners) != 1 || seen.Owners[0] != h.Address() || len(seen.Watchers) != 1 {
		t.Fatalf("inspect: %+v, %v; holder %s", seen, err, h.Address())
	}
}

func TestBadImages(t *testing.T) {
	c := control(t, "ha")
	missing := core.VolumeSpec{Pool: cephtest.Pool, Image: "none"}
	_, err := c.Inspect(missing)
	wantCode(t, err, fault.CodeImageMissing)
	_, err = c.Inspect(core.VolumeSpec{Pool: "nopool", Image: "none"})
	wantCode(t, err, fault.CodeImageMissing)

	for _, test := range []struct {
		args []string
		code fault.Code
	}{
		{[]string{"--size", "0"}, fault.CodeImageEmpty},
		{[]string{"--size", "8M", "--image-feature", "layering"}, fault.CodeImageFeatures},
	} {
		v := freshImage(t, test.args...)
		seen, err := c.Inspect(v)
		if err != nil {
			t.Fatal(err)
		}
		wantCode(t, Fit(v, seen, 1), test.code)
	}
}

// TestLockedByHand: a lock by `rbd lock add` can't be cut off or broken, so the error names the
// command that removes it.
func TestLockedByHand(t *testing.T) {
	v := freshImage(t)
	if out, err := cluster.Run(t.Context(), "rbd", "lock", "add", v.Name(), "my backup"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	order := storage.CutOff{Volume: v, Epoch: 1}
	_, err := takeover.CutOff(t.Context(), world{v}.Control(t), order)
	wantCode(t, err, fault.CodeImageStranger)
	_, command, _ := strings.Cut(err.Error(), "`rbd lock rm ")
	command, _, _ = strings.Cut(command, "`")
	args := strings.Split(command, "'") // IMAGE 'ID' CLIENT
	if len(args) != 3 {
		t.Fatalf("no command in %q", err)
	}
	if out, err := cluster.Run(t.Context(), "rbd", "lock", "rm", strings.TrimSpace(args[0]), args[1], strings.TrimSpace(args[2])); err != nil {
		t.Fatalf("%q: %v %s", command, err, out)
	}
	if _, err := takeover.CutOff(t.Context(), world{v}.Control(t), order); err != nil {
		t.Error(err)
	}
}

// TestLargeDiscard: a loop device asks for as much as 4 GiB at once, and a discard that fails closes the volume.
func TestLargeDiscard(t *testing.T) {
	h := world{freshImage(t, "--size", "8G")}.Holder(t).(holder)
	if err := errors.Join(h.Lock(t.Context()), h.Write(1, "gone"), h.Write(2000, "kept")); err != nil {
		t.Fatal(err)
	}
	if err := h.Zero(512, 4<<30-1024); err != nil {
		t.Fatal(err)
	}
	for index, want := range map[int64]string{1: "\x00\x00\x00\x00", 2000: "kept"} {
		buf := make([]byte, 4)
		if _, err := h.ReadAt(buf, index*object); err != nil || string(buf) != want {
			t.Errorf("at %d: %q, %v", index, buf, err)
		}
	}
}

// TestPoolFull: writes to a full pool wait without limit, so the pool must be checked first.
func TestPoolFull(t *testing.T) {
	v, c := freshImage(t), control(t, "ha")
	h := world{v}.Holder(t)
	if err := errors.Join(h.Lock(t.Context()), h.Write(0, strings.Repeat("x", 1<<20))); err != nil {
		t.Fatal(err)
	}
	ratios := func(nearly, backfill, full string) {
		for _, set := range [][]string{{"set-full-ratio", full}, {"set-backfillfull-ratio", backfill}, {"set-nearfull-ratio", nearly}} {
			if out, err := cluster.Run(t.Context(), "ceph", "osd", set[0], set[1]); err != nil {
				t.Fatalf("%v %s", err, out)
			}
		}
	}
	wait := func(want bool) {
		for end := time.Now().Add(40 * time.Second); ; time.Sleep(time.Second) {
			seen, err := c.Check(v)
			if err == nil && slices.Contains(seen.Full, v.Pool) == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("want full %t: %+v, %v", want, seen, err)
			}
		}
	}
	wait(false)
	ratios("0.00001", "0.00002", "0.00003")
	wait(true)
	ratios("0.85", "0.9", "0.95")
	wait(false)
}

// Where Ceph sees this node decides whether it is a candidate: the address has to be that of a link.
func TestInspectSaysWhereItIsSeen(t *testing.T) {
	seen, err := control(t, "ha").Inspect(freshImage(t))
	if err != nil || !strings.HasPrefix(seen.By, "127.0.0.1:0/") {
		t.Errorf("%+v, %v", seen, err)
	}
}

func TestCheck(t *testing.T) {
	v := freshImage(t)
	checked, err := control(t, "ha").Check(v)
	if err != nil || checked.FixesBlocklist {
		t.Fatalf("check: %+v, %v", checked, err)
	}
	for range 2 { // also after another node's check removed it
		if checked, err = control(t, "mender").Check(v); err != nil || !checked.FixesBlocklist {
			t.Fatalf("check: %+v, %v", checked, err)
		}
	}
	_, err = control(t, "weak").Check(v)
	wantCode(t, err, fault.CodeNoCap)
	_, err = Control(storage.Ceph{Conf: cluster.Client("ha").Conf, Keyring: "/no/keyring", User: "ha"})
	wantCode(t, err, fault.CodeCephConfig)

	for _, test := range []struct {
		settings map[string]string
		refused  bool
	}{
		{map[string]string{"conf_rbd_read_from_replica_policy": "balance"}, true},
		{map[string]string{"conf_rbd_cache": "true"}, false},
		{map[string]string{"conf_rbd_cache_max_dirty": "4096"}, false},
		{map[string]string{"conf_rbd_cache": "true", "conf_rbd_cache_max_dirty": "4096"}, true},
	} {
		v := freshImage(t)
		for name, value := range test.settings {
			if _, err := cluster.Run(t.Context(), "rbd", "image-meta", "set", v.Name(), name, value); err != nil {
				t.Fatal(err)
			}
		}
		_, err = control(t, "ha").Check(v)
		if test.refused {
			wantCode(t, err, fault.CodeCephConfig)
		} else if err != nil {
			t.Errorf("%v: %v", test.settings, err)
		}
	}
}

// TestShortEntry: an operator blocklisted the client for a limited time, which is too short. The
// entry is made permanent, or the error says who can do it.
func TestShortEntry(t *testing.T) {
	const address = "10.9.9.9:0/77"
	if out, err := cluster.Run(t.Context(), "ceph", "osd", "blocklist", "add", address, "600"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	err := control(t, "ha").blocklist(t.Context(), []string{address})
	wantCode(t, err, fault.CodeNoCap)
	if !strings.Contains(err.Error(), "ceph osd blocklist rm "+address) {
		t.Errorf("it does not say what to do: %v", err)
	}
	c := control(t, "mender")
	if err := c.blocklist(t.Context(), []string{address}); err != nil {
		t.Fatal(err)
	}
	if listed, err := c.blocklisted(); err != nil || time.Until(listed[address]) < blocklistMin {
		t.Errorf("on the blocklist until %v, %v", listed[address], err)
	}
}

// TestBounds measures a takeover. The limits are far above what a quiet machine needs.
func TestBounds(t *testing.T) {
	c := control(t, "ha")
	var cut, lock []time.Duration
	for range 10 {
		w := world{freshImage(t)}
		old := w.Holder(t)
		if err := takeover.Acquire(t.Context(), old, 1, func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		img, err := c.Open(w.volume)
		if err != nil {
			t.Fatal(err)
		}
		did, err := takeover.CutOff(t.Context(), img, storage.CutOff{Volume: w.volume, Epoch: 2, Addresses: []string{old.Address()}})
		if err != nil || len(did.Watchers) != 0 {
			t.Fatalf("cut off: %+v, %v", did, err)
		}
		listed, err := c.blocklisted()
		if err != nil || time.Until(listed[old.Address()]) < 9*365*24*time.Hour {
			t.Fatalf("%s is on the blocklist until %v, %v", old.Address(), listed[old.Address()], err)
		}
		_ = img.Close()
		cut = append(cut, time.Since(begin))
		begin = time.Now()
		if err := takeover.Acquire(t.Context(), w.Holder(t), 2, func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		lock = append(lock, time.Since(begin))
	}
	t.Logf("open and cut off: median %v of %v", median(cut), cut)
	t.Logf("connect, open and acquire: median %v of %v", median(lock), lock)
	if m := median(cut); m > time.Second {
		t.Errorf("cut off takes %v", m)
	}
}

func TestCephAway(t *testing.T) {
	c := control(t, "ha")
	v := freshImage(t)
	if _, err := c.Inspect(v); err != nil {
		t.Fatal(err)
	}
	if err := cluster.Signal(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := cluster.Signal(unix.SIGCONT); err != nil {
			t.Error(err)
		}
	}()
	begin := time.Now()
	_, err := c.Inspect(v)
	wantCode(t, err, fault.CodeCephAway)
	t.Logf("inspect gave up after %v", time.Since(begin))
	begin = time.Now()
	_, err = Control(cluster.Client("ha"))
	wantCode(t, err, fault.CodeCephAway)
	t.Logf("connect gave up after %v", time.Since(begin))
}

func median(d []time.Duration) time.Duration {
	d = slices.Sorted(slices.Values(d))
	return d[len(d)/2]
}

// TestCosts: a machine with the only monitor is missed; another one is not.
func TestCosts(t *testing.T) {
	here, elsewhere := []netip.Addr{netip.MustParseAddr("127.0.0.1")}, []netip.Addr{netip.MustParseAddr("127.0.0.9")}
	c := control(t, "ha")
	if cost, err := c.Costs(storage.Costs{At: here}); err != nil || !strings.Contains(cost.Reason, "without mon.a there") {
		t.Errorf("the only monitor: %+v, %v", cost, err)
	}
	if cost, err := c.Costs(storage.Costs{At: elsewhere}); err != nil || cost.Reason != "" {
		t.Errorf("nothing is there: %+v, %v", cost, err)
	}
	name, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	if cost, err := c.Costs(storage.Costs{Names: []string{"kvm7", name + ".example.org"}}); err != nil || !strings.Contains(cost.Reason, "without mon.a there") {
		t.Errorf("by its host name: %+v, %v", cost, err)
	}
	if cost, err := c.Costs(storage.Costs{Names: []string{"kvm7"}}); err != nil || cost.Reason != "" {
		t.Errorf("nothing is on kvm7: %+v, %v", cost, err)
	}
}

// TestCostsByManager: only the manager knows the placement groups. Without one the call fails.
func TestCostsByManager(t *testing.T) {
	here, err := control(t, "asker").osdsAt([]netip.Addr{netip.MustParseAddr("127.0.0.1")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if cost, err := here.Cost(control(t, "asker"), storage.Costs{}); err == nil {
			t.Errorf("no manager: %+v", cost)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stop, err := cluster.Manager(ctx)
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("ceph-mgr is not installed: what it says of OSDs is not tried")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	// Another process waits for the manager. An answer that comes after the time limit of a call would
	// overwrite memory of this one.
	if out, err := cluster.Run(ctx, "ceph", "--id", "asker", "osd", "ok-to-stop", "0"); ctx.Err() != nil { // its answer is no
		t.Fatalf("wait for the manager: %v %s", err, out)
	}
	asker := control(t, "asker")
	cost, err := here.Cost(asker, storage.Costs{})
	for err != nil && ctx.Err() == nil { // it still starts, or has not heard of every group yet
		if time.Sleep(200 * time.Millisecond); asker.hung {
			asker = control(t, "asker")
		}
		cost, err = here.Cost(asker, storage.Costs{})
	}
	if err != nil || !strings.Contains(cost.Reason, "would become unavailable without osd.0 there") {
		t.Errorf("the only OSD: %+v, %v", cost, err)
	}
	for pool, isNeeded := range map[string]bool{cephtest.Pool: true, "unrelated": false} {
		cost, err := here.Cost(asker, storage.Costs{Only: &storage.Data{Pools: []string{pool}}})
		if err != nil || (cost.Reason != "") != isNeeded {
			t.Errorf("only pool %s: %+v, %v", pool, cost, err)
		}
	}
	dump, err := asker.managerCommand(listGroups)
	if err == nil {
		_, err = ceph.ParseInactiveGroups(dump)
	}
	if err != nil {
		t.Errorf("list the placement groups: %v: %s", err, dump)
	}
}
