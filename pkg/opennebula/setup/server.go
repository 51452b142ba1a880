// Package setup installs keepone's program, script and hook in a front-end, checks that setup, and watches the drivers, the
// units and the monitoring of a running front-end.
package setup

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
)

// Server sets up and checks the front-ends of one node.
type Server struct {
	*access.Daemon
	Pools PoolChecker
	Ceph  storagefence.Ceph // nil without Ceph

	settingUp   sync.Mutex  // held while this node changes a front-end's setup
	isAutomatic atomic.Bool // keepone itself wants or holds settingUp
	monitoring  monitoringWatch
	units       unitWatch
	downUnits   downUnits
}

// PoolChecker checks keepone's access to the pools of OpenNebula's datastores.
type PoolChecker interface {
	// Check returns an error if keepone's user may not read one of the pools.
	Check(ctx context.Context, pools []string) error
}

// NewServer returns the setup of one daemon.
func NewServer(daemon *access.Daemon, pools PoolChecker, ceph storagefence.Ceph) *Server {
	return &Server{Daemon: daemon, Pools: pools, Ceph: ceph}
}

// Handle adds the setup and its checks to the server of requests.
func (s *Server) Handle() {
	requests.Handle(s.Server, opennebula.MethodSetup, rpc.AccessChange, s.setUpFrontEnd)
	requests.Handle(s.Server, opennebula.MethodCheck, rpc.AccessRead, s.checkFrontEnd)
	requests.HandleWork(s.Server, workFrontEndSetup, s.setUpFrontEndHere)
	requests.HandleWork(s.Server, workFrontEndCheck, s.checkFrontEndHere)
	requests.HandleWork(s.Server, workCheckUsable, s.checkUsableHere)
	requests.HandleWork(s.Server, workCheckBridge, s.checkBridgeHere)
	requests.HandleWork(s.Server, workCephPools, s.cephPoolsHere)
	requests.HandleWork(s.Server, workDrivers, s.driversHere)
}

// Register adds the watches, and the checks of `keepone doctor`, to a daemon.
func (s *Server) Register(d *plugin.Daemon) {
	drivers := DriverWatch{record: s.recordDrivers}
	watchDrivers := func(ctx context.Context) { drivers.Run(ctx, d.BootID, s.Cluster.Watch, s.ExecIn) }
	allowReading := func(ctx context.Context, pools []string) (bool, error) {
		user, _ := d.CephUser.Get()
		return cephcli.AllowReading(ctx, d.File.Ceph.Conf, user, pools)
	}
	keepPoolsReadable := func(ctx context.Context) { s.keepPoolsReadable(ctx, allowReading) }
	d.WhenCurrent(watchDrivers, s.watchMonitoring, s.watchUnits, s.watchRunningUnits, s.discoverFrontEnds, s.keepSetUp, keepPoolsReadable)
	d.Checks = append(d.Checks, s.doctor, s.doctorPools)
	d.Own = append(d.Own, func(own *api.Own) {
		opennebula.OwnDrivers.Set(&own.Extra, drivers.Failed())
		opennebula.OwnUnmonitored.Set(&own.Extra, s.monitoring.unmonitored())
		opennebula.OwnFailedUnits.Set(&own.Extra, s.units.list())
		opennebula.OwnDownUnits.Set(&own.Extra, s.downUnits.list())
	})
	d.Inspector = s
}
