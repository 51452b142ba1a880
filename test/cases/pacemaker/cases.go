// Package pacemaker tests keepone under Pacemaker.
package pacemaker

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	cases := []lab.Case{
		pcmk.Setup{Style: pcmk.StylePromotable, CIB: pcmk.WithoutPatience}.Case("pcmk/fence-alone", fenceAlone),
		pcmk.Setup{Style: pcmk.StyleOne, Past: true}.Case("pcmk/fence-level-2", fenceLevelTwo),
		{
			Name: "pcmk/conformance", Limit: pcmk.CaseLimit, Takes: time.Minute, Needs: pcmk.Needs,
			Run: func(ctx context.Context, t *lab.T) error { return conformance(ctx, t.Lab) },
		},
		pcmk.Setup{Style: pcmk.StylePromotable, CIB: slowMonitors, Edit: harness.FenceableOnly}.Case("pcmk/verdict-pushed", verdictPushed),
		pcmk.Setup{Style: pcmk.StylePromotable, Nodes: 5, CIB: quickController}.Case("pcmk/rejoined-without-daemon", rejoinedWithoutDaemon),
		pcmk.Setup{Style: pcmk.StyleOne, Nodes: 5, CIB: quickController}.Case("pcmk/daemon-stopped-elsewhere", daemonStoppedElsewhere),
		pcmk.Setup{Style: pcmk.StyleOne, CIB: quickController}.Case("pcmk/paused-without-daemon", pausedWithoutDaemon),
		pcmk.Setup{Style: pcmk.StylePromotable, Row: true}.Case("pcmk/stop-confirmed", stopIsConfirmed),
		pcmk.Setup{Style: pcmk.StyleOne, Row: true}.Case("pcmk/dc-lost", dcLost),
		pcmk.Setup{Style: pcmk.StylePromotable, Row: true}.Case("pcmk/leader-lost", leaderLost),
		pcmk.Setup{Style: pcmk.StyleOne, Row: true}.Case("pcmk/others-lost", othersLost),
		pcmk.Setup{Style: pcmk.StylePromotable, Nodes: 5}.Case("pcmk/five-nodes", managedPowerCut),
		pcmk.Setup{Style: pcmk.StyleOne, More: dummy, CIB: besideService, Edit: clientScope}.Case("pcmk/bmc-dead-with-others", clientScopeNotEnough),
		pcmk.Setup{Style: pcmk.StylePromotable}.Case("pcmk/double-fence", doubleFence),
		pcmk.Setup{Style: pcmk.StyleOne}.Case("pcmk/rebooted-unheard", rebootedUnheard),
		{
			Name: "pcmk/host-names", Limit: pcmk.CaseLimit, Needs: pcmk.Needs,
			Run: func(ctx context.Context, t *lab.T) error { return hostNames(ctx, t.Lab) },
		},
		pcmk.Setup{Style: pcmk.StylePromotable, Past: true, More: pickyDummy}.Case("pcmk/own-resources", ownResources),
		pcmk.Setup{Style: pcmk.StylePromotable, CIB: pcmk.WithoutPatience}.Case("pcmk/split-corosync-other", corosyncWithoutOther),
		pcmk.Setup{Style: pcmk.StyleOne, CIB: pcmk.WithoutPatience}.Case("pcmk/split-both", differentMajorities),
		twoLossesCase(),
	}
	for _, style := range pcmk.Styles {
		cases = append(cases, habitCases(style)...)
		cases = append(cases,
			predictionCase(style),
			pcmk.Setup{Style: style, CIB: quickMonitors, Edit: quickStop}.Case("pcmk/ceph-away-stop-"+style, cephAwayStop),
			pcmk.Setup{Style: style, CIB: quickController}.Case("pcmk/daemon-stopped-"+style, daemonStopped),
			pcmk.Setup{Style: style, Row: true}.Case("pcmk/controller-stopped-"+style, controllerStopped),
			pcmk.Setup{Style: style, Row: true}.Case("pcmk/cold-start-"+style, managedColdStart),
			pcmk.Setup{Style: style, Row: true}.Case("pcmk/power-cut-"+style, managedPowerCut),
			pcmk.Setup{Style: style, Row: true}.Case("pcmk/all-lost-"+style, allLost),
			pcmk.Setup{Style: style, Clients: true}.Case("pcmk/unplugged-"+style, managerMoves),
			pcmk.Setup{Style: style, Edit: clientScope}.Case("pcmk/bmc-dead-"+style, clientScopeEnough),
			pcmk.Setup{Style: style, CIB: oneFailure, Edit: fewInodes}.Case("pcmk/volume-full-"+style, managedVolumeFull),
			pcmk.Setup{Style: style, CIB: quickMonitors, Edit: quickStop}.Case("pcmk/front-end-dead-"+style, frontEndDead),
			pcmk.Setup{Style: style, CIB: quickMonitors, Edit: quickStop}.Case("pcmk/blocklisted-"+style, blocklisted),
			pcmk.Setup{Style: style, CIB: quickFailures}.Case("pcmk/failed-start-"+style, failedStart),
			pcmk.Setup{Style: style}.Case("pcmk/raft-away-at-start-"+style, raftAwayAtStart),
			pcmk.Setup{Style: style, CIB: quickMonitors}.Case("pcmk/lease-ended-"+style, leaseEnded),
			pcmk.Setup{Style: style, CIB: quickController}.Case("pcmk/split-raft-holder-"+style, raftWithoutHolder),
			pcmk.Setup{Style: style}.Case("pcmk/split-keepone-holder-"+style, keeponeWithoutHolder),
			lab.Case{
				Name: "pcmk/manager-changed-" + style, Limit: pcmk.CaseLimit, Needs: pcmk.Needs, Takes: time.Minute,
				Run: func(ctx context.Context, t *lab.T) error { return managerChanged(ctx, t.Lab, style) },
			},
		)
	}
	return cases
}
