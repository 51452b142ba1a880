package volume

import (
	"context"
	"io"
	"sync"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/volume/confinement"
)

// Server executes this feature's requests and work on one node.
type Server struct {
	*requests.Server
	Jobs       Jobs
	RunCommand RunCommand
	Rehearse   Rehearse
	// DrillRestore executes a restore drill on this node.
	DrillRestore DrillRestore
	CopyClone    CopyClone
	Inspector    plugin.Inspector
	// OnBattery returns the names of the UPSes that run on their batteries. It may be nil.
	OnBattery func(*core.State) []string

	growing sync.Mutex // held while this node grows a volume
}

// Register adds this feature to a daemon. It uses the Inspector of an earlier feature.
func Register(d *plugin.Daemon) {
	rehearsals := newRehearsals(d)
	s := &Server{
		Server: d.Requests, Jobs: jobsOf(d), Inspector: d.Inspector, Rehearse: rehearsals.Run, DrillRestore: rehearsals.Drill,
		CopyClone: rehearsals.Copy,
		RunCommand: func(ctx context.Context, service core.ServiceName, argv []string, out io.Writer) (int, error) {
			return runInService(ctx, d.Containers, service, argv, out)
		},
	}
	s.OnBattery = func(state *core.State) []string { return d.OnBattery(state) } // a later feature sets it
	rehearsals.Snapshots = OwnSnapshots{s}
	s.Handle()
	use := &usage{runDir: d.File.RunDir, log: d.Log}
	snapshots := &snapshotKeeper{Self: s.Node, State: s.Cluster.State, Volumes: s, Log: d.Log}
	d.Loops = append(d.Loops, use.watch, s.thaw, s.removeKilledJobs)
	watchShares(d, s.Cluster.State)
	confinement.Register(d)
	d.Checks = append(d.Checks, s.doctorBackups)
	d.WhenCurrent(snapshots.Run, s.KeepBackups, rehearsals.KeepClean)
	d.Own = append(d.Own, func(own *api.Own) { OwnUse.Set(&own.Extra, use.newest()) })
}

// Handle adds this feature's methods and work to the request server.
func (s *Server) Handle() {
	s.handleBackups()
	requests.Handle(s.Server, MethodCreate, rpc.AccessChange, s.changeVolume)
	requests.Handle(s.Server, MethodExport, rpc.AccessChange, s.export)
	requests.Handle(s.Server, MethodCopyInAdvance, rpc.AccessChange, s.copyInAdvance)
	requests.Handle(s.Server, MethodGrow, rpc.AccessChange, s.growVolume)
	requests.Handle(s.Server, MethodTakeSnapshot, rpc.AccessChange, s.volumeSnapshot)
	requests.Handle(s.Server, MethodListSnapshots, rpc.AccessRead, s.volumeSnapshots)
	requests.Handle(s.Server, MethodRollback, rpc.AccessChange, s.volumeRollback)
	requests.Handle(s.Server, MethodUpgrade, rpc.AccessChange, s.upgrade)
	requests.Handle(s.Server, MethodRehearse, rpc.AccessChange, s.rehearse)
	requests.Handle(s.Server, MethodDrillRestore, rpc.AccessChange, s.drillRestore)

	requests.HandleWork(s.Server, workGrow, s.growHere)
	requests.HandleWork(s.Server, workSnapshot, s.takeSnapshot)
	requests.HandleWork(s.Server, workSnapshotJob, s.changeHere)
	requests.HandleWork(s.Server, workRollback, s.rolledBack)
	requests.HandleWork(s.Server, workCommand, s.commandHere)
	requests.HandleWork(s.Server, workRehearse, s.rehearseHere)
	requests.HandleWork(s.Server, workDrillRestore, s.drillRestoreHere)
}

// jobsOf returns the helper processes of a daemon.
func jobsOf(d *plugin.Daemon) Jobs {
	return Jobs{
		Ceph: d.Ceph, Mounts: d.File.VolumesDir, RunDir: d.File.RunDir,
		Run: func(ctx context.Context, job Job, each func(JobProgress)) error {
			return RunJob(ctx, d.Helpers, job, each)
		},
		BackUp: func(ctx context.Context, job BackupJob, each func(BackupNews) error) error {
			return RunBackup(ctx, d.Helpers, job, each)
		},
		List: func(ctx context.Context, job ListJob) (BackupList, error) { return runList(ctx, d.Helpers, job) },
		WriteBack: func(ctx context.Context, service core.ServiceName) error {
			record, err := release.Load(d.File.RunDir, service)
			if err != nil {
				return err
			}
			return release.WriteBack(ctx, d.File.RunDir, record)
		},
	}
}
