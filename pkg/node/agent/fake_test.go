package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	self     core.NodeName    = "a"
	bootID   core.BootID      = "boot/a1"
	one      core.ServiceName = "one"
	client                    = "10.0.0.1:0/77"
	probing                   = time.Second
	starting                  = 20 * time.Second
)

var errAway = errors.New("away")

// testNode is a node whose other parts are all fakes. It records their calls in order.
type testNode struct {
	t *testing.T

	mu            sync.Mutex
	state         core.State
	changed       chan struct{}
	log           []string
	storageChecks int // requested after failed starts

	propose             func(core.Command) (core.Outcome, error) // nil: core.Apply
	services            error                                    // returned by Services
	inspectError        error                                    // returned by Inspect
	here                LocalService
	exited              chan struct{}
	stopResult          release.Result // returned by Stop; the zero value takes everything down
	stopContainerResult release.Result // returned by StopContainer; likewise

	plans           []helper.Plan
	progress        []helper.Progress // of the next activation; StepMapped waits for Go
	hangs           bool              // the helper never ends
	helper          *fakeHelper       // of the last start
	leased          bool
	addressOwner    AddressOwner  // found on the network
	announceBlocked chan struct{} // announcements hang until it is closed; nil: they don't
	health          error         // result of the probes
	warning         error         // result of the probes that only warn
	warned          int           // number of those probes
	address         netip.Prefix  // last address that was probed
	unit            Unit          // being stopped or started by the container's init
	unitQueries     int           // number of queries for it
	hung            bool          // the container's init does not answer
	password        string        // expected by the service
	volumeFailure   string        // returned by VolumeFailure
	hanging         time.Duration // duration of each VolumeFailure
	runningChecks   int           // VolumeFailure calls in progress
	checks          int           // number of VolumeFailure calls
	volumeError     string        // error of the file system

	view    core.View // of the leader
	claimed bool      // by Pacemaker
	waiting chan struct{}
}

func newTestNode(t *testing.T, g core.Grant) *testNode {
	b := &testNode{t: t, changed: make(chan struct{}), waiting: make(chan struct{}), leased: true, progress: []helper.Progress{
		{Step: helper.StepLease}, {Step: helper.StepMapped, Address: client}, {Step: helper.StepMounted}, {Step: helper.StepStarted},
	}}
	b.state = core.State{
		Cluster: "lab", Level: core.OldestLevel,
		Nodes: map[core.NodeName]core.Node{self: {Name: self, BootID: bootID, State: core.NodeOnline}},
		Spec: core.Spec{
			Nodes: []core.NodeSpec{{Name: self}},
			Services: []core.ServiceSpec{{
				Name: one, StartLimit: starting, StopLimit: time.Second,
				Probes:  []core.ProbeSpec{{Kind: "tcp", Interval: probing, Timeout: probing, Failures: 3}},
				Restart: core.RestartSpec{Failures: 3, Window: time.Minute, Backoff: time.Second, MaxBackoff: time.Minute},
			}},
		},
		Services: map[core.ServiceName]core.Service{one: {Name: one, Epoch: g.Epoch, Grant: &g}},
	}
	if g.Epoch == 0 {
		b.state.Services[one] = core.Service{Name: one}
	}
	return b
}

// newManagedTestNode returns a node of a cluster with Pacemaker, which claims the service.
func newManagedTestNode(t *testing.T, g core.Grant) *testNode {
	b := newTestNode(t, g)
	b.state.Spec.Manager, b.claimed = core.ManagerPacemaker, true
	if g.Stage == core.StagePromoted {
		b.progress = []helper.Progress{{Step: helper.StepLease}, {Step: helper.StepMapped, Address: client}, {Step: helper.StepPromoted}}
	}
	return b
}

// claim begins or ends the claim of Pacemaker.
func (b *testNode) claim(on bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.claimed = on
	close(b.waiting)
	b.waiting = make(chan struct{})
}

func (b *testNode) Claimed(core.ServiceName) (bool, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.claimed, b.waiting
}

func starts(epoch core.Epoch) core.Grant {
	return core.Grant{Node: self, BootID: bootID, Epoch: epoch, Phase: core.PhaseStarting, Run: 1}
}

func in(phase core.Phase, epoch core.Epoch, run int) core.Grant {
	g := starts(epoch)
	g.Phase, g.Run = phase, run
	return g
}

// run lets the agent work for that time and returns the recorded events.
func (b *testNode) run(d time.Duration) []string {
	b.t.Helper()
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := b.start(ctx)
	time.Sleep(d)
	cancel()
	<-ended
	return b.events()
}

func (b *testNode) start(ctx context.Context) <-chan struct{} { return b.work(ctx, b.agent()) }

func (b *testNode) agent() *Agent {
	return New(Config{
		Self: self, BootID: bootID, Paths: Paths{Run: "/run/keepone", Cgroups: "/sys/fs/cgroup/keepone", Volumes: "/v"},
		Replica: b, Starter: b, Node: b, Net: b, Prober: b, PendingUnit: b.units, Claims: b,
		LeaderView:  func(context.Context) core.View { b.mu.Lock(); defer b.mu.Unlock(); return b.view },
		Leased:      func(core.ServiceName, core.Epoch) bool { b.mu.Lock(); defer b.mu.Unlock(); return b.leased },
		StartFailed: func() { b.mu.Lock(); defer b.mu.Unlock(); b.storageChecks++ },
		Log:         slog.New(slog.DiscardHandler),
	})
}

// work runs the agent until ctx ends.
func (b *testNode) work(ctx context.Context, a *Agent) <-chan struct{} {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := a.Run(ctx); err != nil {
			b.t.Error(err)
		}
	}()
	return ended
}

func (b *testNode) events() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]string(nil), b.log...)
}

func (b *testNode) record(format string, args ...any) {
	b.log = append(b.log, fmt.Sprintf(format, args...))
}

func (b *testNode) grant() *core.Grant {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state.Services[one].Grant
}

// commit applies c as the leader would.
func (b *testNode) commit(c core.Command) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.apply(c); err != nil {
		b.t.Fatalf("%s: %v", c.Kind(), err)
	}
}

func (b *testNode) apply(c core.Command) error {
	s, err := core.Apply(b.state, core.Entry{At: b.state.Now, By: self, Command: c})
	if err != nil {
		return err
	}
	b.state = s
	close(b.changed)
	b.changed = make(chan struct{})
	return nil
}

func (b *testNode) State() core.State { s, _ := b.Watch(); return s }

func (b *testNode) Watch() (core.State, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state, b.changed
}

func (b *testNode) Propose(ctx context.Context, c core.Command) (core.Outcome, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ctx.Err() != nil {
		return core.Refused, ctx.Err()
	}
	if b.propose != nil {
		if outcome, err := b.propose(c); outcome != core.Done {
			return outcome, err
		}
	}
	if err := b.apply(c); err != nil {
		return core.Refused, err
	}
	switch c := c.(type) {
	case core.Vacated:
		b.record("vacated %d: %s", c.Epoch, c.Failure)
	case core.Contained:
		b.record("contained %d: %s", c.Epoch, c.Reason)
	case core.Promoted:
		b.record("promoted %d/%d", c.Epoch, c.Run)
	case core.RunFailed:
		b.record("run failed %d/%d: %s", c.Epoch, c.Run, c.Reason)
	case core.CommitClient:
		b.record("client %s", c.Address)
	case core.Started:
		b.record("started %d/%d", c.Epoch, c.Run)
	case core.NoteRollback:
		b.record("rolled back %d %%", c.Percent)
	}
	return core.Done, nil
}

func (b *testNode) Services() ([]core.ServiceName, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.here.Record == nil {
		return nil, b.services
	}
	return []core.ServiceName{one}, b.services
}

func (b *testNode) Inspect(name core.ServiceName) (LocalService, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if name != one {
		return LocalService{}, b.inspectError
	}
	h := b.here
	h.VolumeError = b.volumeError
	if h.Record != nil {
		r := *h.Record
		h.Record = &r
	}
	return h, b.inspectError
}

func (b *testNode) Stop(ctx context.Context, r release.Record, _ time.Duration) release.Result {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stops("stop %d/%d", r)
	if ctx.Err() != nil {
		b.t.Error("a stop was cut short")
	}
	result := b.stopResult
	if len(result.Reasons) == 0 {
		result = release.Result{Contained: true, Vacated: true}
	}
	b.here.Stopped = true
	if result.Contained {
		b.ends()
	}
	b.here.Record.Marks.Contained = result.Contained
	if result.Vacated {
		b.here.Record.Marks.Vacated, b.here.Facts = true, release.Facts{}
	}
	return result
}

func (b *testNode) StopContainer(_ context.Context, r release.Record, _ time.Duration) release.Result {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stops("stop container %d/%d", r)
	result := b.stopContainerResult
	if len(result.Reasons) == 0 {
		result = release.Result{Contained: true}
	}
	b.here.StoppedByAgent = b.here.StoppedByAgent || !b.here.Stopped
	b.here.Stopped = true
	if b.here.Record.Marks.Contained = result.Contained; result.Contained {
		b.ends()
	}
	return result
}

// ends simulates the end of the container's init and all its processes.
func (b *testNode) ends() {
	b.here.Facts.InitAlive, b.here.Facts.HasProcesses = false, false
	if b.exited != nil {
		close(b.exited)
		b.exited = nil
	}
}

func (b *testNode) MarkContested(_ core.ServiceName, epoch core.Epoch, run int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.here.Record != nil && b.here.Record.Epoch == epoch && b.here.Record.Run == run {
		b.here.Record.Marks.AddressConflict = true
	}
	return nil
}

func (b *testNode) Exited(context.Context, release.Record) (<-chan struct{}, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.here.Facts.InitAlive {
		gone := make(chan struct{})
		close(gone)
		return gone, nil
	}
	if b.exited == nil {
		b.exited = make(chan struct{})
	}
	return b.exited, nil
}

func (b *testNode) VolumeFailure(ctx context.Context, _ release.Record) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.checks++; b.runningChecks > 0 {
		b.t.Error("two looks at the volume at once")
	}
	b.runningChecks++
	b.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(b.hanging):
	}
	b.mu.Lock()
	b.runningChecks--
	if ctx.Err() != nil {
		return ""
	}
	return b.volumeFailure
}

// stops records a stop. A volume check in progress would keep the device open.
func (b *testNode) stops(format string, r release.Record) {
	b.record(format, r.Epoch, r.Run)
	if b.runningChecks > 0 {
		b.t.Error("stopped under a look at the volume")
	}
}

// runs puts a running container of the grant here, as an earlier daemon would have left it.
func (b *testNode) runs(epoch core.Epoch, attempt int) {
	b.here = LocalService{
		Record: &release.Record{Service: one, Epoch: epoch, BootID: bootID, Run: attempt},
		Facts:  release.Facts{InitAlive: true, HasProcesses: true, Mounted: true, MapperAlive: true, MapperHasProcesses: true},
	}
}

func (b *testNode) Duplicate(ctx context.Context, _ core.NetworkSpec) (AddressOwner, error) {
	select {
	case <-ctx.Done():
		return AddressOwner{}, ctx.Err()
	case <-time.After(100 * time.Millisecond):
		return b.addressOwner, nil
	}
}

func (b *testNode) Announce(ctx context.Context, a Announcement, good, _ func() bool) {
	if b.announceBlocked != nil {
		<-b.announceBlocked
		return
	}
	for good() {
		b.mu.Lock()
		b.record("announce%s", map[bool]string{true: " contested"}[a.Contested])
		b.mu.Unlock()
		select {
		case <-ctx.Done():
			b.mu.Lock()
			b.record("announced")
			b.mu.Unlock()
			return
		case <-time.After(time.Minute):
		}
	}
}

func (b *testNode) Probe(ctx context.Context, spec core.ServiceSpec) error {
	time.Sleep(time.Millisecond)
	if err := ctx.Err(); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(spec.Network.Addresses) > 0 {
		b.address = spec.Network.Addresses[0]
	}
	switch {
	case len(spec.Probes) == 0:
		return nil
	case spec.Probes[0].WarnOnly():
		b.warned++
		return b.warning
	}
	if spec.Probes[0].Password != b.password {
		return errors.New("login refused")
	}
	if b.health == nil && !b.here.Facts.InitAlive {
		return errAway
	}
	return b.health
}

// units returns the unit that the container's init is changing.
func (b *testNode) units(ctx context.Context, _ core.ServiceName) Unit {
	b.mu.Lock()
	b.unitQueries++
	unit, deaf := b.unit, b.hung
	b.mu.Unlock()
	if deaf {
		<-ctx.Done()
		return Unit{}
	}
	return unit
}

// fakeHelper is a fake activation.
type fakeHelper struct {
	b        *testNode
	progress chan helper.Progress
	gone     chan struct{}
	killed   chan struct{}
	once     sync.Once
}

func (b *testNode) Start(_ context.Context, p helper.Plan) (Activation, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.record("start %d/%d", p.Epoch, p.Attempt)
	b.plans = append(b.plans, p)
	h := &fakeHelper{b: b, progress: make(chan helper.Progress, 16), gone: make(chan struct{}, 1), killed: make(chan struct{})}
	b.helper = h
	go h.work(p, b.progress, b.hangs)
	return h, nil
}

func (h *fakeHelper) work(plan helper.Plan, script []helper.Progress, hangs bool) {
	defer close(h.progress)
	for _, p := range script {
		select {
		case <-h.killed:
			return
		case <-time.After(max(p.Took, 10*time.Millisecond)):
		}
		h.b.mu.Lock()
		h.effect(plan, p.Step)
		h.b.mu.Unlock()
		h.progress <- p
		if p.Step != helper.StepMapped && p.Step != helper.StepRollback {
			continue
		}
		select {
		case <-h.killed:
			return
		case <-h.gone:
		}
	}
	if hangs {
		<-h.killed
	}
}

func (h *fakeHelper) effect(plan helper.Plan, step helper.Step) {
	b := h.b
	switch step {
	case helper.StepLease:
		here := LocalService{Record: &release.Record{Service: one, Epoch: plan.Epoch, BootID: plan.BootID, Run: plan.Attempt}}
		if plan.Restart {
			here.Facts, here.Record.Storage = b.here.Facts, b.here.Record.Storage
		}
		b.here = here
	case helper.StepMapped:
		b.here.Facts.MapperAlive = true
	case helper.StepPromoted:
		b.here.Record.Storage.ExternalMount = true
	case helper.StepMounted:
		if !plan.Restart {
			b.record("mount")
		}
		b.here.Facts.Mounted = true
	case helper.StepStarted:
		b.here.Facts.InitAlive = true
	case helper.StepFailed:
	}
}

func (h *fakeHelper) Progress() <-chan helper.Progress { return h.progress }

func (h *fakeHelper) Go() error {
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	h.b.record("go")
	h.gone <- struct{}{}
	return nil
}

func (h *fakeHelper) Kill() { h.once.Do(func() { close(h.killed) }) }

// time is virtual in a synctest bubble, and every goroutine must have ended
func bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}

// NewNode returns the fake node with a running service, for the tests that the real node passes
// too.
func NewNode(t *testing.T) (node Node, name core.ServiceName, crash func()) {
	b := newTestNode(t, starts(1))
	b.runs(1, 1)
	return b, one, func() { b.stopResult = release.Result{Contained: true, Reasons: []string{"the mapper is gone"}} }
}

// NewNet returns the fake network, for the tests that the real one passes too. find sets who
// answers for the address.
func NewNet(t *testing.T) (n Net, find func(AddressOwner), heard func() bool) {
	b := newTestNode(t, starts(1))
	return b, func(who AddressOwner) { b.addressOwner = who }, func() bool { return slices.Contains(b.events(), "announce") }
}

// NewProber returns the fake prober, for the tests that the real one passes too. end stops the
// service.
func NewProber(t *testing.T) (p Prober, svc core.ServiceSpec, end func()) {
	b := newTestNode(t, starts(1))
	b.runs(1, 1)
	return b, b.state.Spec.Services[0], func() { b.here.Facts.InitAlive = false }
}

func (*testNode) AllowPause(release.Record) error             { return nil }
func (*testNode) Marks(release.Record) (release.Marks, error) { return release.Marks{}, nil }
