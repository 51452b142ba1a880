package guard

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	testHeartbeat = 10 * time.Millisecond
	testLease     = time.Second      // far above the delays of a busy machine
	waitLimit     = 10 * time.Second // for a busy machine
)

// harness is a guard on loopback addresses, and the daemon that acknowledges its heartbeats.
type harness struct {
	t            *testing.T
	dir          string
	conf         Conf
	receiver     *Receiver
	granted      atomic.Pointer[[]GrantID] // that acknowledgements name. nil: none are sent
	heartbeats   chan Heartbeat            // the newest one
	contained    chan release.Record
	result       atomic.Pointer[release.ContainResult]
	clockOffset  atomic.Int64 // added to the guard's clock
	openWatchdog func(string, time.Duration) (Watchdog, error)
	log          slog.Handler
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, dir: t.TempDir(), heartbeats: make(chan Heartbeat, 1), contained: make(chan release.Record, 100), log: slog.DiscardHandler}
	h.result.Store(&release.ContainResult{Done: true})
	key := Key{9}
	guardAddr, daemonAddr := freePort(t), freePort(t)
	h.conf = Conf{
		Cluster: "c", Node: "n1", Heartbeat: testHeartbeat, Lease: testLease, Links: []netip.AddrPort{guardAddr},
		Peers: []Peer{{Node: "n1", Key: key, Links: []netip.AddrPort{daemonAddr}}},
	}
	var err error
	h.receiver, err = NewReceiver(ReceiverConf{
		Cluster: "c", Node: "n1", Links: []netip.AddrPort{daemonAddr}, Log: slog.New(slog.DiscardHandler),
		Peers:   []Peer{{Node: "n1", Key: key, Links: []netip.AddrPort{guardAddr}}},
		Deliver: h.deliver,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() { _ = h.receiver.Run(ctx) })
	t.Cleanup(func() { cancel(); work.Wait() })
	return h
}

func (h *harness) deliver(a Arrival) {
	if grants := h.granted.Load(); grants != nil {
		b := a.Heartbeat
		_ = h.receiver.SendAck("n1", Ack{
			BootID: b.BootID, Seq: b.Seq, Sent: b.Sent, Term: 1, Lease: testLease, Grants: *grants,
		})
	}
	select {
	case <-h.heartbeats:
	default:
	}
	h.heartbeats <- a.Heartbeat
}

// start runs a guard until the returned function is called, or until the test ends.
func (h *harness) start() (stop func()) {
	h.t.Helper()
	p, err := NewProcess(Options{RunDir: h.dir, Log: slog.New(h.log), OpenWatchdog: h.openWatchdog})
	if err != nil {
		h.t.Fatal(err)
	}
	p.machine.now = func() boottime.Time { return boottime.Now().Add(time.Duration(h.clockOffset.Load())) }
	p.machine.contain = func(_ context.Context, r release.Record, reason string) release.ContainResult {
		result := *h.result.Load()
		if result.Done {
			_ = release.Mark(h.dir, r.Service, r.Epoch, r.Run, release.MarkContained, reason)
		}
		h.contained <- r
		return result
	}
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		if err := p.Run(ctx); err != nil {
			h.t.Error(err)
		}
	})
	stop = func() { cancel(); work.Wait() }
	h.t.Cleanup(stop)
	return stop
}

func (h *harness) writeConf() {
	h.t.Helper()
	if err := WriteConf(h.dir, h.conf); err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) saveRecord(service core.ServiceName, epoch core.Epoch, run int) {
	h.t.Helper()
	if err := (release.Record{Service: service, Epoch: epoch, Run: run}).Save(h.dir); err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) grant(ids ...GrantID) { h.granted.Store(&ids) }

// waitHeartbeat returns the first heartbeat for which ok returns true.
func (h *harness) waitHeartbeat(what string, ok func(Heartbeat) bool) Heartbeat {
	h.t.Helper()
	limit := time.After(waitLimit)
	for {
		select {
		case b := <-h.heartbeats:
			if ok(b) {
				return b
			}
		case <-limit:
			h.t.Fatalf("no heartbeat in which %s", what)
		}
	}
}

// waitContained returns the next record that is contained.
func (h *harness) waitContained(what string) release.Record {
	h.t.Helper()
	select {
	case r := <-h.contained:
		return r
	case <-time.After(waitLimit):
		h.t.Fatalf("not contained: %s", what)
		return release.Record{}
	}
}

// waitLease returns a client once the guard has a lease for the grant. It retries, because a busy
// machine may be slower than a client's timeout.
func (h *harness) waitLease(id GrantID) *Client {
	h.t.Helper()
	var err error
	for limit := time.Now().Add(waitLimit); time.Now().Before(limit); time.Sleep(testHeartbeat) {
		var client *Client
		if client, err = Dial(h.dir); err != nil {
			continue
		}
		var ok bool
		if _, ok, err = client.Lease(h.t.Context(), id.Service, id.Epoch); ok {
			return client
		}
		_ = client.Close()
	}
	h.t.Fatalf("no lease of %s within %s: %v", id.Service, waitLimit, err)
	return nil
}

func states(h Heartbeat) map[core.ServiceName]ServiceState {
	m := map[core.ServiceName]ServiceState{}
	for _, s := range h.Services {
		m[s.Service] = s.State
	}
	return m
}

// TestContainAtLeaseEnd: a service runs while its lease is renewed, and is contained when it ends
// (I5). That has no effect on another service.
func TestContainAtLeaseEnd(t *testing.T) {
	h := newHarness(t)
	one, two := GrantID{"one", 1}, GrantID{"two", 7}
	h.grant(one, two)
	h.start() // before guard.conf exists
	h.writeConf()
	client := h.waitLease(one)
	defer func() { _ = client.Close() }()
	if _, ok, _ := client.Lease(t.Context(), "one", 2); ok {
		t.Error("an epoch that was not granted has a lease (I4)")
	}
	h.saveRecord("one", 1, 1)
	h.saveRecord("two", 7, 1)
	first := h.waitHeartbeat("both run", func(b Heartbeat) bool { return len(b.Services) == 2 })
	h.waitHeartbeat("two leases have passed", func(b Heartbeat) bool { return b.Sent.Sub(first.Sent) > 2*testLease })
	if len(h.contained) > 0 {
		t.Fatalf("contained although its lease was renewed: %+v", <-h.contained)
	}
	h.grant(two)
	if r := h.waitContained("one"); r.Service != "one" {
		t.Fatalf("contained %s", r.Service)
	}
	b := h.waitHeartbeat("one is contained", func(b Heartbeat) bool { return states(b)["one"] == ServiceContained })
	if states(b)["two"] != ServiceRunning {
		t.Errorf("the other service is %s", states(b)["two"])
	}
	st, err := client.Status(t.Context())
	if err != nil || len(st.Services) != 2 || st.Services[0].State != "contained" || st.Leader != "n1" || st.Version != version.Build() {
		t.Errorf("status %+v, %v", st, err)
	}
}

func TestHealthFlag(t *testing.T) {
	h := newHarness(t)
	h.writeConf()
	h.start()
	h.waitHeartbeat("the daemon is not healthy", func(b Heartbeat) bool { return b.Flags&DaemonHealthy == 0 })
	client, err := Dial(h.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	if err := client.ReportHealthy(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.waitHeartbeat("the daemon is healthy", func(b Heartbeat) bool { return b.Flags&DaemonHealthy != 0 })
}

// TestContainWithoutLease: a record that never had a lease is contained after the time of one lease
// (I5). So is each later run.
func TestContainWithoutLease(t *testing.T) {
	h := newHarness(t)
	h.writeConf()
	h.start()
	h.waitHeartbeat("the guard is running", func(Heartbeat) bool { return true })
	h.saveRecord("one", 3, 1)
	h.waitContained("run 1")
	h.saveRecord("one", 3, 2)
	if r := h.waitContained("run 2"); r.Run != 2 {
		t.Fatalf("contained run %d", r.Run)
	}
}

// TestRestart: a restarted guard knows the deadlines. Without guard.leases it gives no grace (I5).
func TestRestart(t *testing.T) {
	for _, lost := range []bool{false, true} {
		h := newHarness(t)
		h.writeConf()
		h.grant(GrantID{"one", 1})
		stop := h.start()
		h.saveRecord("one", 1, 1)
		first := h.waitHeartbeat("one runs", func(b Heartbeat) bool { return len(b.Services) == 1 })
		last := h.waitHeartbeat("one lease has passed", func(b Heartbeat) bool { return b.Sent.Sub(first.Sent) > testLease })
		stop()
		h.granted.Store(nil)
		if lost {
			if err := unix.Unlink(h.dir + "/" + leasesName); err != nil {
				t.Fatal(err)
			}
		}
		p, err := NewProcess(Options{RunDir: h.dir, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		p.guard.readRecords(boottime.Now())
		deadline := p.guard.Deadline(GrantID{"one", 1})
		if lost && deadline > boottime.Now() {
			t.Error("the service was given a grace without guard.leases")
		}
		if !lost && (deadline < last.Sent || deadline > boottime.Now().Add(testLease)) {
			t.Errorf("deadline %v is not that of the last acknowledgement, sent %v", deadline, last.Sent)
		}
		h.start()
		h.waitContained("after the restart")
	}
}

// TestDeadlineBeforeAcks: after a pause or a suspend, the guard contains services whose lease has
// ended before it reads acknowledgements.
func TestDeadlineBeforeAcks(t *testing.T) {
	h := newHarness(t)
	h.writeConf()
	h.grant(GrantID{"one", 1})
	h.start()
	h.saveRecord("one", 1, 1)
	h.waitHeartbeat("one runs", func(b Heartbeat) bool { return len(b.Services) == 1 })
	h.clockOffset.Store(int64(time.Hour)) // acknowledgements still arrive
	h.waitContained("one hour later")
}

// TestRetryContainment: a service that can't be contained is reported as stuck, and is tried again.
func TestRetryContainment(t *testing.T) {
	h := newHarness(t)
	h.writeConf()
	h.result.Store(&release.ContainResult{Reasons: []string{"pid 1 (x) in state D"}})
	var log bytes.Buffer
	h.log = slog.NewTextHandler(&log, nil)
	stop := h.start()
	h.saveRecord("one", 1, 1)
	h.waitHeartbeat("one is stuck", func(b Heartbeat) bool { return states(b)["one"] == ServiceStuck })
	h.result.Store(&release.ContainResult{Done: true})
	h.waitHeartbeat("one is contained", func(b Heartbeat) bool { return states(b)["one"] == ServiceContained })
	stop()
	want := `level=ERROR msg="the service can't be stopped and may still be running: the guard keeps trying" node=n1 service=one epoch=1 `
	if !strings.Contains(log.String(), want) {
		t.Errorf("%s not in\n%s", want, log.String())
	}
}

// TestAckForOtherBoot: an acknowledgement for an earlier boot or another cluster gives no lease
// (I4).
func TestAckForOtherBoot(t *testing.T) {
	p, err := NewProcess(Options{RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	g, now, id := p.guard, boottime.Now(), GrantID{"one", 1}
	g.conf = Conf{Cluster: "c", Node: "n1"}
	good := Ack{Cluster: "c", Node: "n2", BootID: g.BootID, Seq: 5, Sent: now, Term: 1, Lease: time.Hour, Grants: []GrantID{id}}
	g.leases.NoteHeartbeat(5, now)
	earlier, other := good, good
	earlier.BootID, other.Cluster = "an/earlier", "d"
	for i, a := range []Ack{earlier, other, good} {
		g.Acknowledge(a)
		if _, ok := g.Lease(id); ok != (i == 2) {
			t.Errorf("acknowledgement %+v: lease %t", a, ok)
		}
	}
}
