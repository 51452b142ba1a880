//go:build lab

package lun

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/storage/takeover/takeovertest"
)

const volumeSize = lunSize / 2

func proceed(context.Context) error { return nil }

// open repeats until all paths that are up have responded, because a busy machine can make one too slow.
func (n *node) open() *Unit {
	n.t.Helper()
	for tries := 1; ; tries++ {
		u, err := open(n.t.Context(), n.spec, n.sys, n.run)
		isMissing := func(p path) bool {
			return p.running && !slices.ContainsFunc(u.live, func(live path) bool { return live.name == p.name })
		}
		if err == nil && !slices.ContainsFunc(u.paths, isMissing) {
			return u
		}
		if tries == 5 {
			n.t.Fatalf("open the LUN: %+v, %v", u, err)
		}
	}
}

func (n *node) storage() takeover.LUN {
	n.t.Helper()
	lun, err := n.open().Storage(n.t.Context())
	must(n.t, err)
	return lun
}

func (n *node) order(epoch core.Epoch) storage.CutOff {
	return storage.CutOff{Volume: n.spec, Epoch: epoch}
}

func (n *node) makeVolume() {
	n.t.Helper()
	u := n.open()
	must(n.t, u.SetHeader(u.Own(Header{Size: volumeSize})))
}

func (n *node) take(epoch core.Epoch) {
	n.t.Helper()
	must(n.t, n.storage().Take(n.t.Context(), n.order(epoch), proceed))
}

// start takes the LUN, and lays the device of a service over base.
func (n *node) start(epoch core.Epoch, base string) {
	n.t.Helper()
	n.addDeviceMapper(base)
	n.take(epoch)
	_, err := n.open().Attach(n.t.Context(), DeviceName("keepone-one-"+strconv.Itoa(int(epoch))), volumeSize)
	must(n.t, err)
}

// write writes the second block on a path.
func (n *node) write(i int) error {
	return send("/dev/"+n.paths[i].name, []byte{opWrite, 9: 1, 13: 1, 15: 0}, toDevice, make([]byte, n.open().block))
}

// wantWrites checks that all paths accept a write, or that all refuse it.
func (n *node) wantWrites(want bool) {
	n.t.Helper()
	for i, s := range n.paths {
		if err := n.write(i); (want && err != nil) || (!want && !errors.Is(err, takeover.ErrConflict)) {
			n.t.Errorf("a write on %s: %v, want success: %t", s.name, err, want)
		}
	}
}

func (n *node) inspect() *storage.Image {
	n.t.Helper()
	seen, err := n.open().Inspect(n.t.Context())
	must(n.t, err)
	return seen
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("error %v, want one with %q", err, text)
	}
}

func (c command) is(operation, action byte) bool { return c.cdb[0] == operation && c.cdb[1] == action }

// withAPTPL makes the target claim that its reservations outlast a power cut.
func withAPTPL(c command, send func(command) response) response {
	if c.cdb[0] == opReserveOut {
		c.data[20] = 0
	}
	r := send(c)
	if c.is(opReserveIn, reportCapabilities) {
		c.data[2] |= 1
		c.data[3] |= 1
	}
	return r
}

// complete also makes it accept PREEMPT AND ABORT.
func complete(c command, send func(command) response) response {
	if c.is(opReserveOut, preemptAndAbort) {
		c.cdb[1] = preempt
	}
	return withAPTPL(c, send)
}

// standbyFor refuses operations as a path in ALUA's state standby does.
func standbyFor(operations ...byte) filter {
	return func(c command, send func(command) response) response {
		if slices.Contains(operations, c.cdb[0]) {
			return refusal(senseNotReady, 0x04, 0x0b)
		}
		return send(c)
	}
}

func TestTgtIsAStorage(t *testing.T) {
	takeovertest.RunStorage(t, func(t *testing.T) func() takeovertest.Member {
		tg := startTarget(t, "")
		tg.filter = complete
		tg.newNode(1).makeVolume()
		return func() takeovertest.Member {
			n := tg.newNode(2)
			return takeovertest.Member{Storage: n.storage(), Write: func() error { return n.write(1) }}
		}
	})
}

// tgt has only the plain PREEMPT, and ties a key to one login.
func TestTgtChangesHolders(t *testing.T) {
	for _, blockSize := range []string{"512", "4096"} {
		t.Run(blockSize, func(t *testing.T) {
			tg := startTarget(t, "--blocksize "+blockSize)
			first, second := tg.newNode(2), tg.newNode(2)
			first.makeVolume()
			first.take(1)
			second.take(2)
			first.wantWrites(false)
			second.wantWrites(true)
			for _, s := range second.paths { // a reboot
				s.login()
			}
			second.wantWrites(false)
			second.take(3)
			second.wantWrites(true)
			if seen := first.inspect(); seen.Epoch != 3 || seen.Problem != "" {
				t.Errorf("the LUN is %+v", seen)
			}
		})
	}
}

// I6: a plain PREEMPT would be no proof, so a fence leaves the holder its key.
func TestTgtGivesNoProof(t *testing.T) {
	tg := startTarget(t, "")
	tg.filter = withAPTPL
	holder, fencer := tg.newNode(1), tg.newNode(1)
	holder.makeVolume()
	holder.take(1)
	_, err := fencer.storage().CutOff(t.Context(), fencer.order(2))
	wantError(t, err, takeover.ErrNoAbort.Error())
	holder.wantWrites(true)
	_, err = fencer.open().Use(t.Context(), Header{Group: "thin"}, 2)
	wantError(t, err, "only while the service runs")
	fencer.addDeviceMapper(fencer.paths[0].name)
	_, err = fencer.open().UseForOrder(t.Context(), Header{Group: "thin"}, 2)
	must(t, err)
}

// I6: a target that passes the test for PREEMPT AND ABORT, and then refuses that command, gets no plain PREEMPT.
func TestTgtPreemptsPlainlyOnlyWithoutProof(t *testing.T) {
	tg := startTarget(t, "")
	tg.filter = func(c command, send func(command) response) response {
		if c.is(opReserveOut, preemptAndAbort) && takeover.Key(big.Uint64(c.data[8:])) == unusedKey+1 {
			return response{status: statusConflict}
		}
		return withAPTPL(c, send)
	}
	holder, fencer := tg.newNode(1), tg.newNode(1)
	holder.take(1)
	_, err := fencer.storage().CutOff(t.Context(), fencer.order(2))
	wantError(t, err, errUnsupported.Error())
}

func TestTgtTrial(t *testing.T) {
	// replacing gives one kind of command a fixed response.
	replacing := func(operation, action byte, r response, others filter) filter {
		return func(c command, send func(command) response) response {
			if c.is(operation, action) {
				return r
			}
			return others(c, send)
		}
	}
	unsupported := refusal(senseIllegal, invalidCommandField, 0)
	ignoresAPTPL := func(c command, send func(command) response) response {
		r := complete(c, send)
		if c.is(opReserveIn, reportCapabilities) {
			c.data[3] &^= 1
		}
		return r
	}
	withoutReservations := func(c command, send func(command) response) response {
		if c.cdb[0] == opReserveIn || c.cdb[0] == opReserveOut {
			return refusal(senseIllegal, invalidOperation, 0)
		}
		return send(c)
	}
	for name, c := range map[string]struct {
		first, second     filter // of the two paths
		noCutOff, refusal string
	}{
		"tgt":             {first: unchanged, noCutOff: takeover.ErrNotLasting.Error() + ", and " + takeover.ErrNoAbort.Error()},
		"complete":        {first: complete},
		"ignores APTPL":   {first: ignoresAPTPL, noCutOff: takeover.ErrNotLasting.Error()},
		"no reservations": {first: withoutReservations, noCutOff: takeover.ErrNoReservations.Error()},
		"no PREEMPT":      {first: replacing(opReserveOut, preempt, unsupported, unchanged), refusal: "no command to preempt"},
		"idle PREEMPT":    {first: replacing(opReserveOut, preemptAndAbort, response{}, complete), refusal: "keeps a key that was preempted"},
		"separate ports":  {first: complete, second: replacing(opReserveOut, registerAndIgnore, response{}, complete), refusal: "does not share reservations"},
	} {
		t.Run(name, func(t *testing.T) {
			tg := startTarget(t, "")
			tg.filter = c.first
			n := tg.newNode(2)
			if c.second != nil {
				n.paths[1].setFilter(c.second)
			}
			must(t, n.storage().Borrow(t.Context(), n.order(1)))
			checked, err := n.open().TryTakeover(t.Context())
			if c.refusal != "" {
				wantError(t, err, c.refusal)
				return
			}
			must(t, err)
			must(t, n.storage().Borrow(t.Context(), n.order(1)))
			elsewhere, err := tg.newNode(1).open().checkTarget(t.Context())
			must(t, err)
			if checked.NoCutOff != c.noCutOff || elsewhere.NoCutOff != c.noCutOff {
				t.Errorf("the trial finds %q, and another node %q; want %q", checked.NoCutOff, elsewhere.NoCutOff, c.noCutOff)
			}
			n.wantWrites(true)
		})
	}
}

func TestTgtStandbyPath(t *testing.T) {
	for name, refused := range map[string][]byte{
		"since the LUN was opened": {opRead, opWrite},
		"as LIO and SCST":          {opRead, opWrite, opTestReady},
		"without capacity":         {opRead, opWrite, opTestReady, opCapacity},
	} {
		t.Run(name, func(t *testing.T) {
			tg := startTarget(t, "")
			n := tg.newNode(2)
			n.paths[0].setFilter(standbyFor(refused...))
			n.stub("blockdev", "")
			n.stub("blkid", `case "$*" in *`+n.paths[1].name+`) echo ext4 ;; *) exit 2 ;; esac`)
			_, err := n.open().Content(t.Context())
			wantError(t, err, "contains other data (ext4)")

			n.makeVolume()
			if seen := n.inspect(); seen.Problem != "" {
				t.Error(seen.Problem)
			}
			n.take(1)
			n.paths[0].setFilter(unchanged) // the target has switched its controllers
			n.wantWrites(true)
		})
	}
}

func TestTgtPathsThatAreNotReady(t *testing.T) {
	n := startTarget(t, "").newNode(2)
	n.paths[0].setFilter(standbyFor(opRead, opWrite, opTestReady, opReserveIn, opReserveOut))
	u, err := open(t.Context(), n.spec, n.sys, n.run)
	must(t, err)
	must(t, takeover.LUN{Unit: u}.Take(t.Context(), n.order(1), proceed))

	n.paths[1].setFilter(standbyFor(opRead, opWrite, opTestReady))
	_, err = open(t.Context(), n.spec, n.sys, n.run)
	wantError(t, err, "has no active path")
}

// I8: tgt tells its cache mode only to a node with a key.
func TestTgtHolderSendsFlushes(t *testing.T) {
	for _, multipath := range []bool{false, true} {
		t.Run("multipath="+strconv.FormatBool(multipath), func(t *testing.T) {
			tg := startTarget(t, "")
			first := tg.newNode(1)
			first.makeVolume()
			first.take(1)
			second := tg.newNode(2)
			base := second.paths[0].name
			if multipath {
				base = "dm-0"
				second.addMultipath()
			}
			if mode := second.get(base + "/queue/write_cache"); mode != "write through" {
				t.Fatalf("without a key the cache mode is %q", mode)
			}
			second.start(2, base)
			if mode := second.get("dm-1/queue/write_cache"); mode != "write back" {
				t.Errorf("the holder's device has the cache mode %q", mode)
			}
		})
	}
}

func TestTgtHolderKeepsItsKey(t *testing.T) {
	tg := startTarget(t, "")
	n, slow := tg.newNode(2), tg.newNode(1)
	n.makeVolume()
	n.addMultipath()
	n.start(2, "dm-0")
	tended := Tended{}
	tend := func(wantSuspensions int) {
		t.Helper()
		for range 2 {
			must(t, tended.Tend(t.Context(), n.open()))
		}
		suspensions, _ := os.ReadFile(n.file("suspensions"))
		if len(suspensions) != wantSuspensions || n.get("dm-1/dm/suspended") != "0" {
			t.Errorf("the device was suspended %d times, want %d", len(suspensions), wantSuspensions)
		}
		n.wantWrites(true)
	}
	tend(0)

	must(t, slow.open().Register(t.Context(), slow.open().Key(1)))
	tend(0)
	slow.wantWrites(false)

	n.paths[1].login()
	tend(1)

	n.paths[1].login()
	n.scan(n.paths[1])
	tend(2)
	if mode := n.get(n.paths[1].name + "/queue/write_cache"); mode != "write back" {
		t.Errorf("the path that was scanned without a key has the cache mode %q", mode)
	}
}

// A node follows a volume that has grown while one of its paths is down, and gets that path back.
func TestTgtGrowthWithPathDown(t *testing.T) {
	for _, grow := range []string{"check", "start"} {
		t.Run(grow, func(t *testing.T) {
			n := startTarget(t, "").newNode(3)
			down, up, byOperator := n.paths[0].name, n.paths[1].name, n.paths[2].name
			n.makeVolume()
			for _, s := range n.paths {
				n.set(s.name+"/size", strconv.Itoa(volumeSize/2/512))
			}
			n.addMultipath()
			must(t, multipathd(t.Context(), "del", "path", byOperator))
			n.set(down+"/device/state", "transport-offline")
			want := func(paths ...string) {
				t.Helper()
				u := n.open()
				if got := u.list("dm-0", "slaves/*"); u.sizeOf("dm-0") != lunSize || !slices.Equal(got, paths) {
					t.Errorf("the multipath device has %d bytes and the paths %v, want %v", u.sizeOf("dm-0"), got, paths)
				}
			}
			if grow == "start" {
				n.start(1, "dm-0")
			} else if seen := n.inspect(); seen.Problem != "" {
				t.Error(seen.Problem)
			}
			want(up)

			n.set(down+"/device/state", "running")
			unlock, err := n.open().Lock(t.Context())
			must(t, err)
			if seen := n.inspect(); seen.Problem != "" {
				t.Errorf("while a job has the lock: %s", seen.Problem)
			}
			unlock()
			if seen := n.inspect(); seen.Problem != "" {
				t.Error(seen.Problem)
			}
			want(down, up)
		})
	}
}

func TestTgtReportsDeviceThatStaysSmall(t *testing.T) {
	n := startTarget(t, "").newNode(1)
	n.makeVolume()
	n.addMultipath()
	n.set("dm-0/size", "2048")
	n.stub("multipathd", "echo ok")
	if seen := n.inspect(); !strings.Contains(seen.Problem, "still has 1 MiB") {
		t.Errorf("the problem is %q", seen.Problem)
	}
}

// I8: the first block shows the owner where no key does.
func TestTgtLUNOfAnotherService(t *testing.T) {
	n := startTarget(t, "").newNode(1)
	n.spec.Owner = "ours/one"
	u := n.open()
	must(t, u.SetHeader(Header{WWN: n.spec.WWN(), Size: volumeSize, Epoch: 7})) // as level 15 writes it
	h, err := u.Volume(t.Context())
	must(t, err)
	must(t, u.SetHeader(u.Own(h)))

	n.spec.Owner = "theirs/one"
	if seen := n.inspect(); !strings.Contains(seen.Problem, `contains the volume of "ours/one"`) || seen.Epoch != 7 {
		t.Errorf("the LUN is %+v", seen)
	}
	u = n.open()
	_, err = u.Content(t.Context())
	wantError(t, err, "keepone volume claim")
	claimed, err := u.ContentOfAnyOwner(t.Context())
	must(t, err)
	must(t, u.SetHeader(u.Own(*claimed)))
	if seen := n.inspect(); seen.Problem != "" {
		t.Errorf("after a claim: %s", seen.Problem)
	}
}

// With only its first designator, tgt is a target that has nothing but a T10 vendor identifier.
func TestTgtWithoutWWN(t *testing.T) {
	tg := startTarget(t, "")
	tg.spec.LUN = core.SCSIPrefix + "1IET_00010001"
	tg.filter = func(c command, send func(command) response) response {
		r := send(c)
		if c.is(opInquiry, 1) {
			big.PutUint16(c.data[2:], 4+uint16(c.data[7]))
		}
		return r
	}
	n := tg.newNode(2)
	n.makeVolume()
	n.take(1)
	if seen := n.inspect(); seen.Problem != "" || seen.Epoch != 1 {
		t.Errorf("the LUN is %+v", seen)
	}
}
