package opennebula

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// OwnDownUnits lists the units of OpenNebula that should run in a running front-end and do not, as reported by its holder.
const OwnDownUnits api.Field[map[core.ServiceName][]DownUnit] = "DownUnits"

// DownUnit is a systemd unit with its state, such as "failed".
type DownUnit struct{ Name, State string }

// unitEffects says what is missing without a unit.
var unitEffects = map[string]string{
	"opennebula-hem.service":       "No hook runs",
	"opennebula-scheduler.service": "No VM is placed",
	"opennebula-flow.service":      "OneFlow manages no service",
	"opennebula-gate.service":      "Guests can't report to OneGate",
	"opennebula-fireedge.service":  "OpenNebula's web interface is down",
	"opennebula-sunstone.service":  "OpenNebula's web interface is down",
	"opennebula-ssh-agent.service": "Migrations may fail",
}

func downUnitProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, svc := range s.Services {
		units := OwnDownUnits.Of(snapshot.Facts.Own[core.NodeName(svc.Holder)].Extra)[core.ServiceName(svc.Name)]
		if len(units) == 0 || svc.State != status.StateRunning {
			continue
		}
		var names, states, effects []string
		for _, u := range units {
			names = append(names, u.Name)
			states = append(states, u.Name+" is "+u.State)
			if effect := unitEffects[u.Name]; effect != "" {
				effects = append(effects, effect)
			}
		}
		list.Add(status.Finding{
			Kind: kindDownUnit, Subject: status.AboutService(svc.Name),
			Title:  status.Fact("a part of OpenNebula does not run"),
			Cause:  strings.Join(states, ", "),
			Effect: strings.Join(effects, ". "),
			Steps: []string{
				fmt.Sprintf("open the container with `keepone service shell %s`. There `journalctl -u %s` shows the cause", svc.Name, names[0]),
				fmt.Sprintf("Then run `systemctl restart %s`. If you do not use a unit, mask it with `systemctl mask`", strings.Join(names, " ")),
			},
		})
	}
}
