package roll

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/plantest"
	"github.com/keepone-ha/keepone/pkg/status"
)

// world is a cluster with a Controller on each node. Its rolls take a, c and b in this order.
type world struct {
	*plantest.Cluster
	t           *testing.T
	controllers map[core.NodeName]*Controller
	runs        map[string]bool // commands that were started, by node and name

	result      *plan.Result  // of each command; nil: it does not exit
	staysInBoot bool          // a node that is told to reboot does not get any further
	noDaemon    core.NodeName // does not take its turn
}

const testTimeout = 5 * time.Minute

var (
	operator = requests.Caller{Name: "root"}
	reboot   = plan.StartRoll{Reboot: true, CommandLimit: time.Minute, WaitLimit: testTimeout}
	update   = plan.StartRoll{Command: []string{"update"}, CommandLimit: time.Minute, WaitLimit: testTimeout}
)

func with(ask plan.StartRoll, policy plan.UnmovablePolicy) plan.StartRoll {
	ask.Unmovable = policy
	return ask
}

// inWorld runs a subtest in a new world.
func inWorld(t *testing.T, name string, test func(*world)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{Cluster: plantest.New(t), t: t, controllers: map[core.NodeName]*Controller{}, runs: map[string]bool{}, result: &plan.Result{}}
			test(w)
			if t.Failed() {
				t.Logf("log: %s\nevents: %q\nroll: %+v", w.Logged(), w.Events, w.roll())
			}
		})
	})
}

func (w *world) on(node core.NodeName) *Controller {
	if c := w.controllers[node]; c == nil || c.Boot != w.Has.Nodes[node].BootID {
		w.controllers[node] = &Controller{Daemon: w.Daemon(node), Machine: machine{w, node}}
	}
	return w.controllers[node]
}

func (w *world) roll() plan.Roll { return plan.CurrentRoll(&w.Has) }

type machine struct {
	w    *world
	node core.NodeName
}

func (m machine) Run(_ context.Context, name string, _ []string, _ time.Duration) *plan.Result {
	if key := string(m.node) + name; !m.w.runs[key] {
		m.w.runs[key] = true
		m.w.Note("run %s", m.node)
		return nil
	}
	return m.w.result
}

func (m machine) ShutDown(context.Context, bool) error {
	if m.w.Fails["reboot"] {
		return errors.New("systemctl fails")
	}
	if line := "reboot " + string(m.node); !slices.Contains(m.w.Log, line) || !m.w.staysInBoot {
		m.w.Note("%s", line)
	}
	if !m.w.staysInBoot {
		m.w.Boot(m.node)
	}
	return nil
}

// poll runs one loop of each node once.
func (w *world) poll(loop func(*Controller, context.Context, *core.State)) {
	for _, node := range w.Has.NodeNames() {
		if state := w.State(); plan.CurrentRoll(&state).Active() && node != w.noDaemon {
			loop(w.on(node), w.t.Context(), &state)
		}
	}
}

// tick lets the nodes take their turns, and then the leader poll. So a step that has just begun has not been worked on.
func (w *world) tick(d time.Duration) {
	w.Pass(d)
	w.poll((*Controller).takeTurn)
	w.poll((*Controller).lead)
}

// run lets some time pass, in as many ticks as a wrong roll would need to do harm.
func (w *world) run(d time.Duration) {
	const ticks = 6
	for range ticks {
		w.tick(d / ticks)
	}
}

func (w *world) until(what string, reached func(plan.Roll) bool) {
	w.t.Helper()
	pause := time.Second
	for range 80 {
		if reached(w.roll()) {
			return
		}
		before := w.Has.TablesVersion
		w.tick(pause)
		pause = min(2*pause, time.Minute)
		if w.Has.TablesVersion != before {
			pause = time.Second
		}
	}
	w.t.Fatalf("never %s: %s\n%s", what, w.roll().Progress(), w.Logged())
}

// reach runs the roll until a node has begun a step.
func (w *world) reach(node core.NodeName, step plan.Step) {
	w.t.Helper()
	w.until("at "+string(step), func(r plan.Roll) bool { return r.Node == node && r.Step == step })
}

func (w *world) begun() {
	w.t.Helper()
	w.until("begun", func(r plan.Roll) bool { return r.Begun })
}

// ends runs the roll to its end, which must contain a text.
func (w *world) ends(text string) {
	w.t.Helper()
	w.until("ended", func(r plan.Roll) bool { return !r.Active() })
	w.wantText(w.roll().Ended, text)
}

func (w *world) halts(text string) {
	w.t.Helper()
	w.until("halted", func(r plan.Roll) bool { return r.Halted != "" })
	w.wantText(w.roll().Halted, text)
	w.wantText(w.Events[len(w.Events)-1], core.RollHalted)
}

// waits checks that the roll stays at a step, for a reason.
func (w *world) waits(step plan.Step, reason string) {
	w.t.Helper()
	w.run(15 * time.Second)
	if r := w.roll(); r.Step != step || r.Halted != "" || !r.Active() {
		w.t.Errorf("the roll does not wait at %s: %s", step, r.Progress())
	}
	w.wantText(w.roll().Waits, reason)
}

func (w *world) wantText(got, part string) {
	w.t.Helper()
	if !strings.Contains(got, part) {
		w.t.Errorf("%q does not contain %q", got, part)
	}
}

func (w *world) wantLog(want string) {
	w.t.Helper()
	if w.Logged() != want {
		w.t.Errorf("\n got %s\nwant %s", w.Logged(), want)
	}
}

// wantCount checks how many lines of the log begin with a text.
func (w *world) wantCount(prefix string, want int) {
	w.t.Helper()
	if got := count(w.Log, func(line string) bool { return strings.HasPrefix(line, prefix) }); got != want {
		w.t.Errorf("%q has happened %d times, want %d", prefix, got, want)
	}
}

func (w *world) request(ask plan.StartRoll) (plan.Roll, error) {
	return w.on("a").startRoll(w.t.Context(), operator, ask, nil)
}

func (w *world) must(_ plan.Roll, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) start(ask plan.StartRoll) {
	w.t.Helper()
	w.must(w.request(ask))
}

func (w *world) refuses(ask plan.StartRoll, text string) {
	w.t.Helper()
	before := w.roll().ID
	if _, err := w.request(ask); err == nil || w.roll().ID != before {
		w.t.Errorf("the roll was accepted: %v", err)
	} else {
		w.wantText(err.Error(), text)
	}
}

func (w *world) resume(accept bool) {
	w.t.Helper()
	w.must(w.on("a").resumeRoll(w.t.Context(), operator, plan.ResumeRoll{Accept: accept}, nil))
}

func (w *world) stop() {
	w.t.Helper()
	w.must(w.on("a").stopRoll(w.t.Context(), operator, struct{}{}, nil))
}

func (w *world) addVM(vm plantest.VM) *plantest.VM {
	w.VMs = append(w.VMs, &vm)
	return &vm
}

// changeView changes what the leader sees of a node.
func (w *world) changeView(node core.NodeName, change func(*core.NodeView)) {
	w.ChangeFacts = func(f *api.Facts) {
		view := f.View.Nodes[node]
		change(&view)
		f.View.Nodes[node] = view
	}
}

// commit commits a row, as another feature or version would.
func (w *world) commit(row core.SetRow, err error) {
	w.t.Helper()
	if err == nil {
		_, err = w.Propose(w.t.Context(), row)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) announceShutdown(node core.NodeName) {
	w.commit(status.ShutdownTable.Put(&w.Has, string(node), struct{}{}))
}

func (w *world) isMuted(node core.NodeName) bool {
	_, muted := status.Mutes(&w.Has, w.At)[status.CardID(status.KindLost, node)]
	return muted
}

func (w *world) removeNode(node core.NodeName) {
	w.ChangeNode(node, func(*core.Node) {}) // the map is now this State's own
	delete(w.Has.Nodes, node)
}
