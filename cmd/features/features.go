// Package features lists what the features add to a status. keepone, keepone-web and the metrics of keeponed
// show it. cmd/keeponed/app/features.go lists their parts in keeponed, which the other programs must not link.
package features

import (
	"github.com/keepone-ha/keepone/pkg/availability"
	"github.com/keepone-ha/keepone/pkg/install/cephrotate"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// Views lists the features that contribute to a status, in the order of its lines and problems.
var Views = []status.Feature{
	opennebula.Status,
	opennebula.ProtectionStatus,
	volume.Status,
	pacemaker.Status,
	notify.Status,
	availability.Status,
	plan.Status,
	cephrotate.Status,
}
