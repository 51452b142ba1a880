package guard

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

var grantOne = GrantID{"one", 1}

// fakeMachine is the node n1 with one running service, its leader and its peers, in the virtual time of synctest.
type fakeMachine struct {
	t     *testing.T
	began time.Time
	wake  chan struct{}
	guard *Guard
	stop  func()

	mu        sync.Mutex
	watchdog  fakeWatchdog
	record    release.Record
	container string // running, frozen or killed
	err       error  // of a pause and of its end
	saved     []byte
	sent      []Heartbeat
	leader    func(Heartbeat) []Ack
	acks      []Ack
	peers     func(to core.NodeName, request Consent) []Consent
	consents  []Consent
	mayLead   bool
}

func renews(h Heartbeat) []Ack {
	return []Ack{{Cluster: h.Cluster, BootID: h.BootID, Seq: h.Seq, Sent: h.Sent, Term: 1, Lease: defaultLease, Grants: []GrantID{grantOne}}}
}

func refuses(h Heartbeat) []Ack {
	acks := renews(h)
	acks[0].Grants = nil
	return acks
}

func noLeader(Heartbeat) []Ack { return nil }

// onFakeMachine runs a test from the moment at which the leader is lost.
func onFakeMachine(t *testing.T, test func(*fakeMachine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &fakeMachine{
			t: t, began: time.Now(), wake: make(chan struct{}, 1), container: "running", leader: renews,
			record: release.Record{Service: "one", Epoch: 1, Run: 1, Marks: release.Marks{Pausable: true}},
			peers:  func(core.NodeName, Consent) []Consent { return nil },
			saved:  NewLeases(defaultLease).Encode(),
		}
		m.start()
		defer func() { m.stop() }()
		m.after(time.Second, "running")
		m.change(func() { m.leader = noLeader })
		test(m)
	})
}

func (m *fakeMachine) start() {
	m.guard = New(Config{
		BootID: "boot", Log: slog.New(slog.DiscardHandler), Node: m, Pauser: m, Files: m, Links: m, Peers: m, OpenWatchdog: m.watchdog.open,
	})
	ctx, cancel := context.WithCancel(m.t.Context())
	var work sync.WaitGroup
	work.Go(func() { m.guard.Run(ctx) })
	m.stop = func() { cancel(); work.Wait() }
}

func (m *fakeMachine) restartGuard() {
	m.stop()
	m.start()
}

// change calls f while the guard waits.
func (m *fakeMachine) change(f func()) {
	synctest.Wait()
	defer m.lock()()
	f()
}

func (m *fakeMachine) lock() (unlock func()) {
	m.mu.Lock()
	return m.mu.Unlock
}

// after waits, and checks the state of the container.
func (m *fakeMachine) after(d time.Duration, want string) {
	m.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	defer m.lock()()
	if m.container != want {
		m.t.Errorf("after %s the container is %s, want %s", time.Since(m.began), m.container, want)
	}
}

func (m *fakeMachine) Now() boottime.Time {
	defer m.lock()() // orders the guard's next step after a change
	return m.now()
}

func (m *fakeMachine) now() boottime.Time { return testTime.Add(time.Since(m.began)) }

func (m *fakeMachine) Wait(ctx context.Context, until boottime.Time) {
	select {
	case <-ctx.Done():
	case <-m.wake:
	case <-time.After(until.Sub(m.now())):
	}
}

func (m *fakeMachine) Wake() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *fakeMachine) Contain(context.Context, release.Record, string) release.ContainResult {
	defer m.lock()()
	m.container, m.record.Marks.Contained = "killed", true
	return release.ContainResult{Done: true}
}

func (m *fakeMachine) Pause(context.Context, release.Record) error {
	defer m.lock()()
	if !m.record.Marks.Paused {
		m.record.Marks.Paused, m.record.Marks.PausedAt = true, time.Duration(m.now())
	}
	if m.err == nil {
		m.container = "frozen"
	}
	return m.err
}

func (m *fakeMachine) Resume(context.Context, release.Record, boottime.Time) error {
	defer m.lock()()
	if m.err == nil {
		m.container, m.record.Marks.Paused = "running", false
	}
	return m.err
}

func (m *fakeMachine) IsFrozen(release.Record) bool {
	defer m.lock()()
	return m.container == "frozen"
}

func (m *fakeMachine) HasNoProcess(release.Record) bool {
	defer m.lock()()
	return m.container == "killed"
}

func (*fakeMachine) Conf() (Conf, bool, error) {
	return Conf{Cluster: "c", Node: "n1", Heartbeat: defaultHeartbeat, Lease: defaultLease, Watchdog: testWatchdog}, true, nil
}

func (m *fakeMachine) Records(update func(core.ServiceName, release.Record, error) bool) (map[core.ServiceName]bool, error) {
	defer m.lock()()
	update("one", m.record, nil)
	return map[core.ServiceName]bool{"one": true}, nil
}

func (m *fakeMachine) LoadLeases() ([]byte, error) { return m.saved, nil }

func (m *fakeMachine) SaveLeases(text []byte) error {
	m.saved = text
	return nil
}

func (*fakeMachine) Configure(Conf) {}

func (m *fakeMachine) SendHeartbeat(h Heartbeat) {
	m.sent = append(m.sent, h)
	m.acks = append(m.acks, m.leader(h)...)
	m.Wake()
}

func (m *fakeMachine) ReceiveAck() (Ack, bool)         { return takeFirst(&m.acks) }
func (m *fakeMachine) ReceiveConsent() (Consent, bool) { return takeFirst(&m.consents) }
func (m *fakeMachine) MayLead() bool                   { return m.mayLead }

var threeMembers = Members{Names: []core.NodeName{"n1", "n2", "n3"}, Digest: [32]byte{3}}

func (*fakeMachine) Members() (Members, error) { return threeMembers, nil }

func (m *fakeMachine) SendConsent(to core.NodeName, c Consent) {
	if to == "n1" {
		m.consents = append(m.consents, c)
		return
	}
	m.consents = append(m.consents, m.peers(to, c)...)
}

func takeFirst[T any](queue *[]T) (first T, ok bool) {
	if len(*queue) == 0 {
		return first, false
	}
	first = (*queue)[0]
	*queue = slices.Delete(*queue, 0, 1)
	return first, true
}
