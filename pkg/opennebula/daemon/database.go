package daemon

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	// newRunPoll races the start of oned in a new container, which must be on record before oned writes to its database.
	newRunPoll = 500 * time.Millisecond
	// databaseEvery races an operator who edits oned.conf and restarts OpenNebula.
	databaseEvery = 10 * time.Second
	// withoutOnedEvery applies to a container in which OpenNebula is not installed, or whose oned.conf can't be read.
	withoutOnedEvery = time.Minute
	databaseTimeout  = 10 * time.Second // to read oned.conf and to resolve the server's name
)

// databaseWatcher records which of the front-ends on this node use a database on another machine. Cutting off their volumes
// does not stop their writes (I3).
type databaseWatcher struct {
	self  core.NodeName
	log   *slog.Logger
	state func() core.State
	// container returns what runs commands in the container of a run, or nil if that container is not running.
	container func(core.ServiceName, core.Grant) oned.RunInFrontEnd
	commit    func(context.Context, core.Command) error
	// noteOned gets the address at which oned listens, which is in the same file.
	noteOned func(core.ServiceName, netip.AddrPort)

	readings map[core.ServiceName]databaseReading
}

// databaseReading is the newest reading of oned.conf in a run.
type databaseReading struct {
	epoch    core.Epoch
	run      int
	next     time.Time // when it is repeated
	failures int       // in a row

	isKnown   bool
	database  oned.Database
	isOutside bool
}

func watchDatabases(d *plugin.Daemon) {
	w := &databaseWatcher{
		self: d.File.Name, log: d.Log, noteOned: d.Containers.NoteOned,
		state: func() core.State { return d.Requests.Cluster.State() },
		container: func(service core.ServiceName, g core.Grant) oned.RunInFrontEnd {
			record, err := release.Load(d.File.RunDir, service)
			if err != nil || record.Epoch != g.Epoch || record.Run != g.Run {
				return nil
			}
			if alive, _ := record.Init.Alive(); !alive {
				return nil
			}
			return oned.RunInFrontEnd(d.Containers.In(d.Containers.Dir(service)))
		},
		commit: func(ctx context.Context, c core.Command) error {
			return d.Requests.CommitChange(ctx, func(*core.State) (core.Command, error) { return c, nil })
		},
	}
	d.WhenCurrent(func(ctx context.Context) {
		for clock.Pause(ctx, newRunPoll) == nil {
			w.pass(ctx)
		}
	})
}

// pass reads oned.conf wherever that is due, and commits what has changed.
func (w *databaseWatcher) pass(ctx context.Context) {
	state := w.state()
	if state.Level < core.LevelSafeDefaults {
		return
	}
	readings := map[core.ServiceName]databaseReading{}
	for _, spec := range state.Spec.Services {
		svc := state.Services[spec.Name]
		g := svc.Grant
		if g == nil || g.Node != w.self {
			continue
		}
		reading := w.readings[spec.Name]
		if reading.epoch != g.Epoch || reading.run != g.Run {
			reading = databaseReading{epoch: g.Epoch, run: g.Run}
		}
		if !clock.Now(ctx).Before(reading.next) {
			reading = w.read(ctx, spec, *g, reading)
		}
		readings[spec.Name] = reading
		if reading.isKnown {
			w.record(ctx, svc, reading)
		}
	}
	w.readings = readings
}

// quickRetries is how often a failed reading is repeated without a wait. A container that has just started may refuse commands.
const quickRetries = 5

func (w *databaseWatcher) read(ctx context.Context, spec core.ServiceSpec, g core.Grant, last databaseReading) databaseReading {
	run := w.container(spec.Name, g)
	if run == nil {
		return last
	}
	ctx, cancel := clock.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	reading := last
	settings, hasOned, err := oned.ReadSettings(ctx, run)
	if err != nil {
		reading.failures++
		if reading.failures == quickRetries {
			w.log.Warn("can't tell whether the database is on another machine; keeping what is known", "service", string(spec.Name), "err", err)
		}
		if reading.failures >= quickRetries {
			reading.next = clock.Now(ctx).Add(withoutOnedEvery)
		}
		return reading
	}
	w.noteOned(spec.Name, settings.Listens)
	database := settings.Database
	if !last.isKnown || database != last.database { // a name server that fails later must not change the result
		reading.isOutside = database.IsOutside(ctx, run, spec.Network.Addresses)
	}
	reading.isKnown = true
	reading.database = database
	reading.failures = 0
	reading.next = clock.Now(ctx).Add(databaseEvery)
	if !hasOned {
		reading.next = clock.Now(ctx).Add(withoutOnedEvery)
	}
	return reading
}

// record commits a reading unless State has it. The next pass repeats a commit that has failed.
func (w *databaseWatcher) record(ctx context.Context, svc core.Service, reading databaseReading) {
	note := core.NoteDatabase{Service: svc.Name, Epoch: reading.epoch, Run: reading.run}
	if reading.isOutside {
		note.Server = core.Truncate(reading.database.Server, core.MaxText)
	}
	if !note.IsNews(svc) {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	if err := w.commit(ctx, note); err != nil {
		w.log.Debug("the location of the database is not committed yet", "service", string(svc.Name), "err", err)
	}
}
