// Package cases lists the lab cases. Each one forms a real cluster, breaks something, and checks what users and operators
// see.
//
// Each feature has a folder, whose cases.go lists its cases. Those folders do not import each other: what they share is in
// test/harness. The folder scripts contains the cases that are testscript files.
package cases

import (
	"embed"
	"slices"

	"github.com/keepone-ha/keepone/test/cases/adopt"
	"github.com/keepone-ha/keepone/test/cases/api"
	"github.com/keepone-ha/keepone/test/cases/converged"
	"github.com/keepone-ha/keepone/test/cases/day"
	"github.com/keepone-ha/keepone/test/cases/failover"
	"github.com/keepone-ha/keepone/test/cases/fencing"
	"github.com/keepone-ha/keepone/test/cases/guests"
	"github.com/keepone-ha/keepone/test/cases/install"
	"github.com/keepone-ha/keepone/test/cases/kernel"
	"github.com/keepone-ha/keepone/test/cases/lun"
	"github.com/keepone-ha/keepone/test/cases/manual"
	"github.com/keepone-ha/keepone/test/cases/network"
	"github.com/keepone-ha/keepone/test/cases/notify"
	"github.com/keepone-ha/keepone/test/cases/opennebula"
	"github.com/keepone-ha/keepone/test/cases/operator"
	"github.com/keepone-ha/keepone/test/cases/pacemaker"
	"github.com/keepone-ha/keepone/test/cases/power"
	"github.com/keepone-ha/keepone/test/cases/roll"
	"github.com/keepone-ha/keepone/test/cases/upgrade"
	"github.com/keepone-ha/keepone/test/cases/volume"
	"github.com/keepone-ha/keepone/test/cases/web"
	"github.com/keepone-ha/keepone/test/harness/script"
	"github.com/keepone-ha/keepone/test/lab"
	"github.com/keepone-ha/keepone/test/lab/selftest"
	"github.com/keepone-ha/keepone/test/storm"
)

//go:embed scripts
var scripts embed.FS

// All returns every case.
func All() []lab.Case {
	return slices.Concat(
		adopt.Cases(),
		api.Cases(),
		converged.Cases(),
		day.Cases(),
		failover.Cases(),
		fencing.Cases(),
		guests.Cases(),
		install.Cases(),
		kernel.Cases(),
		lun.Cases(),
		manual.Cases(),
		network.Cases(),
		notify.Cases(),
		opennebula.Cases(),
		operator.Cases(),
		pacemaker.Cases(),
		power.Cases(),
		roll.Cases(),
		upgrade.Cases(),
		volume.Cases(),
		web.Cases(),
		script.Cases(scripts),
		selftest.Cases(),
		storm.Cases(),
	)
}
