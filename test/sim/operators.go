package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	manager "github.com/keepone-ha/keepone/pkg/pacemaker/daemon"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// newRequests returns the real server of operators' requests.
func (d *daemon) newRequests() *requests.Server {
	parts := managerParts{agentParts{d}}
	s := &requests.Server{
		Node: d.n.name, Cluster: clusterParts{parts}, Manager: manager.Requests(tools{d.n}), Log: slog.New(traceHandler{d.n}), Facts: d.facts,
		Started: time.Unix(0, 0).Add(d.n.w.now), Current: d.current,
		Token: func() string { d.n.w.tokens++; return fmt.Sprint("request-", d.n.w.tokens) },
		Go:    func(f func(context.Context)) { d.run(func(p *process) { f(p.ctx(p.within(0))) }) },
		Call:  d.callMember,
	}
	d.frontEnd = d.newFrontEndJobs(s)
	d.frontEnd.Fencer.Prober = vmProber{d.n.w.cloud, d.n}
	d.frontEnd.Fencer.ReadTraces = readTraces
	volumes := &volume.Server{Server: s, RunCommand: d.runCommand, Inspector: d.frontEnd.Setup, OnBattery: plan.UPSesOnBattery, Jobs: volume.Jobs{
		RunDir: "/run/keepone", Mounts: "/var/lib/keepone/volumes", Run: d.volumeJob, BackUp: d.backUp,
		List: d.listBackups, WriteBack: d.writeBack,
	}}
	volumes.Rehearse = func(_, daemon context.Context, o rehearsal.Order, say func(string), out io.Writer) (rehearsal.Result, error, error) {
		return d.rehearse(daemon, volume.OwnSnapshots{Server: volumes}, o)
	}
	volumes.Handle()
	d.devices.power.Handle(s)
	return s
}

// writeBack has nothing to write, because the volume has every write at once. It fails if the client is cut off.
func (d *daemon) writeBack(_ context.Context, name core.ServiceName) error {
	h := d.n.holding(name)
	if h == nil || h.client == nil || !h.client.alive || h.client.barred() {
		return errDevice
	}
	return nil
}

// callMember is a call to another member by the node protocol.
func (d *daemon) callMember(ctx context.Context, name core.NodeName, _ string, req, resp any) error {
	w, m := d.n.w, d.n.w.names[name]
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	away := &rpc.UnreachableError{Node: name, Err: rpc.ErrNoDaemon}
	processOf(ctx).sleep(w.net.latency(d.n, m))
	if m.daemon == nil || m != d.n && !w.net.connected(d.n, m) {
		return away
	}
	answer, err := m.daemon.request(ctx, func(ctx context.Context) (any, error) { return m.daemon.requests.ServeHolder(ctx, d.n.name, body) })
	if err != nil {
		return err
	}
	processOf(ctx).sleep(w.net.latency(m, d.n))
	if m != d.n && !w.net.connected(d.n, m) {
		return away
	}
	text, err := json.Marshal(answer)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, resp)
}

// beforeUpgrade begins the names of the snapshots that requests take before an upgrade.
const beforeUpgrade = "before-upgrade-"

// upgraded is what an operator's command did in a container.
type upgraded struct {
	ended    time.Duration // 0: it was interrupted, or runs
	exit     int
	answered bool // the service has answered after the command and a restart
	// resultIsLost means that the holder was lost as the command exited. keepone must take it for interrupted.
	resultIsLost bool
	isNotStored  bool // the holder had lost its volume when the command exited, so the upgrade has failed
}

// resultTravels is more than the exit code of a command needs to the node that polls for it.
const resultTravels = 300 * time.Millisecond

// undone checks that a rollback after an upgrade undoes one that has failed.
func (u *upgraded) undone(c *checks, name string) {
	switch {
	case u == nil:
		c.breaks("I8: a volume is rolled back to %s, and no command has changed it since", name)
	case u.resultIsLost, u.isNotStored:
	case u.ended > 0 && u.exit == 0 && u.answered:
		c.breaks("I8: a volume is rolled back to %s after an upgrade that succeeded", name)
	}
}

// runCommand runs an operator's command in a container. It implements volume.RunCommand. Some
// commands fail, and some leave a service that does not answer after its next start.
func (d *daemon) runCommand(ctx context.Context, service core.ServiceName, _ []string, _ io.Writer) (int, error) {
	p, h := processOf(ctx), d.n.holding(service)
	if d.commands[service] {
		return -1, rpc.Refuse("another command runs in the container")
	}
	d.commands[service] = true
	defer delete(d.commands, service)
	if !h.running || h.withoutInit || h.client == nil {
		return -1, rpc.Refuse("the container does not run")
	}
	img, turn, u := h.client.img, h.turn, &upgraded{}
	for _, s := range img.snaps {
		if strings.HasPrefix(s.Name, beforeUpgrade) {
			img.past.upgrades[s.Name] = u
		}
	}
	for until := p.w.now + p.w.between(time.Second, 15*time.Second); p.w.now < until; p.sleep(200 * time.Millisecond) {
		if err := ctx.Err(); err != nil {
			return -1, context.Cause(ctx)
		}
		if !h.running || h.turn != turn {
			return -1, errors.New("the container has ended")
		}
		h.client.write(p.w.rng.IntN(objects))
	}
	if p.w.faults.upgradesFail || p.w.chance(0.3) {
		u.exit = 1
	}
	img.spoilt = p.w.chance(0.3)
	u.ended = p.w.now
	u.isNotStored = d.writeBack(ctx, service) != nil
	p.w.say("the command of the upgrade exits with %d", u.exit)
	d.watchResult(service, u)
	return u.exit, nil
}

// watchResult records whether the holder is lost before the exit code of a command has arrived. A node that is paused
// receives it only after it has resumed, and a network that loses packets delays it for as long as it does.
func (d *daemon) watchResult(service core.ServiceName, u *upgraded) {
	w := d.n.w
	receiverIsPaused := slices.ContainsFunc(w.raft.newest().RunningOperations(service), func(o core.Operation) bool {
		return o.Kind == core.OperationUpgrade && w.names[o.Node].paused
	})
	w.at(resultTravels, func() {
		hasRestarted := d.n.daemon != d
		u.resultIsLost = hasRestarted || !d.n.alive() || !w.raft.majority(d.n)
		if (receiverIsPaused || !w.net.clear(d.n)) && !u.resultIsLost {
			d.watchResult(service, u)
		}
	})
}

// rehearse keeps a clone of a snapshot for some seconds. It implements volume.Rehearse.
func (d *daemon) rehearse(ctx context.Context, snapshots rehearsal.Snapshots, o rehearsal.Order) (result rehearsal.Result, left, err error) {
	p, name := processOf(ctx), o.Snapshot
	if name == "" {
		name = fmt.Sprint("rehearsal-", p.w.now.Milliseconds())
		if err := snapshots.Take(ctx, o.Service.Name, name); err != nil {
			return result, nil, err
		}
		defer func() { left = snapshots.Remove(ctx, o.Service.Name, name) }()
	}
	s := p.w.image(o.Service.Name).snapshot(name)
	if s == nil {
		return result, nil, errors.New("the snapshot was removed")
	}
	s.clones++
	defer func() { s.clones-- }()
	p.sleep(p.w.between(time.Second, 10*time.Second))
	return result, nil, nil
}

// use has an operator use keepone at a node whose daemon answers. ended gets the answer, unless the
// daemon ends first. It returns the process that serves the call, or nil.
func (w *World) use(method string, in any, ended func(answer any, err error)) *process {
	return w.useAt(w.answering(), method, in, ended)
}

// useAt is use at a certain node, which may be nil.
func (w *World) useAt(n *node, method string, in any, ended func(answer any, err error)) *process {
	if n == nil {
		w.noEffect()
		return nil
	}
	w.checks.picture.calls.noteChange(w.now)
	body, err := format1.Marshal(in)
	if err != nil {
		panic(err)
	}
	d := n.daemon
	return d.run(func(p *process) {
		answer, err := d.requests.Serve(p.ctx(p.within(0)), requests.Caller{Name: "operator", Access: rpc.AccessChange}, method, body, func(any) error { return nil })
		if w.say("%s %s at %s: %+v %v", method, body, n.name, answer, err); err != nil {
			w.note(eventRefused, "%v", err)
		}
		ended(answer, err)
	})
}

// answering returns a node whose daemon answers, or nil.
func (w *World) answering() *node {
	for i := range 5 {
		n := w.nodes[i%len(w.nodes)]
		if w.shape.Seed > 0 {
			n = w.nodes[w.rng.IntN(len(w.nodes))]
		}
		if n.daemon != nil && n.alive() && n.daemon.ready && !n.daemon.hung {
			return n
		}
	}
	return nil
}

// ofVolume returns an operator's command for the volume of a service.
func ofVolume(do func(w *World, img *image, service core.ServiceName, a Act)) func(*World, *node, Act) func() {
	return func(w *World, _ *node, a Act) func() {
		service := w.serviceOfAct(a)
		do(w, w.image(service), service, a)
		return nil
	}
}

func nothing(any, error) {}

// askRollback requests a rollback to one of the snapshots that operators have taken.
func askRollback(w *World, img *image, service core.ServiceName, a Act) {
	var own []*snap
	for _, s := range img.snaps {
		if s.Name == firstSnapshot || strings.HasPrefix(s.Name, takenByHand) {
			own = append(own, s)
		}
	}
	to := own[a.Much%len(own)]
	if a.Value != "" {
		to = img.snapshot(a.Value)
	}
	if to == nil {
		w.noEffect()
		return
	}
	img.past.wanted[to.ID]++
	begun := img.past.begun[to.ID]
	w.use(volume.MethodRollback, volume.RollbackRequest{Service: service, To: to.Name}, func(answer any, err error) {
		done, _ := answer.(volume.RolledBack)
		switch {
		case rpc.CodeOf(err) == rpc.CodeRefused:
			if img.past.wanted[to.ID]--; img.past.wanted[to.ID] == 0 && img.past.begun[to.ID] > begun {
				w.checks.breaks("I8: a volume is rolled back to %s, and the request was refused: %v", to.Name, err)
			}
		case err == nil && done.Answer.State == core.RequestDone && !slices.Contains(img.past.undone, done.Saved):
			w.checks.breaks("I8: a rollback to %s is reported as done, and the volume was not rolled back", to.Name)
		}
	})
}

// takenByHand begins the names of the snapshots that operators take.
const takenByHand = "manual-"

func askSnapshot(w *World, img *image, service core.ServiceName, a Act) {
	name := cmp.Or(a.Value, fmt.Sprint(takenByHand, len(img.snaps), "-", w.now.Milliseconds()))
	w.use(volume.MethodTakeSnapshot, volume.SnapshotRequest{Service: service, Take: name}, nothing)
}

func askBackup(w *World, _ *image, service core.ServiceName, _ Act) {
	w.use(volume.MethodBackup, volume.BackupRequest{Service: service, Place: core.BackupPlace{To: "/backups"}, FullAfter: 2, Keep: 1}, nothing)
}

func askGrow(w *World, _ *image, service core.ServiceName, _ Act) {
	w.use(volume.MethodGrow, volume.GrowRequest{Service: service, Size: 1 << 30, More: true}, nothing)
}

func askRestore(w *World, _ *image, service core.ServiceName, _ Act) {
	w.use(volume.MethodCreate, volume.CreateRequest{Service: service, Restore: &core.BackupPlace{To: "/backups"}}, nothing)
}

func askAdoption(w *World, _ *image, service core.ServiceName, _ Act) {
	w.use(volume.MethodCreate, volume.CreateRequest{Service: service, Adoption: "old", Size: volumeSize}, nothing)
}

func askCopy(w *World, _ *image, service core.ServiceName, _ Act) {
	w.use(volume.MethodExport, volume.ExportRequest{Service: service, Dir: "/copy", Copy: volume.Copy{ID: "AAAAAAAA"}}, nothing)
}

func askRehearsal(w *World, _ *image, service core.ServiceName, _ Act) {
	w.use(volume.MethodRehearse, volume.RehearseRequest{Service: service, Command: []string{"upgrade"}}, nothing)
}

// works notes that the service answers under its present init.
func (h *holding) works() {
	for _, u := range h.client.img.past.upgrades {
		u.answered = u.answered || u.ended > 0 && h.startedAt > u.ended
	}
}
