// Package lun tests volumes on an iSCSI LUN, on virtual machines.
package lun

import (
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		sanSetup{}.Case("vm/lun", func(s *san) error {
			return harness.InTurn(s.refusesVolume, s.createVolume, func() error {
				return s.parts(s.looks, s.hangingHolder, s.pathLost, s.grow, s.writeCache, s.targetAway, s.targetCut(true), s.targetCut(false), s.powerCut, s.backUpAndRestore, s.withoutReservations)
			}, s.refusals)
		}),
		sanSetup{}.Case("vm/adopt/lun", (*san).adopts),
		sanSetup{thin: true}.Case("vm/adopt/lun-thin", (*san).adoptsAndUndoes),
		withSudoCase(),
		sanSetup{measures: true}.Case("vm/lun-beside-stock", func(s *san) error {
			return harness.InTurn(s.createVolume, s.hangingHolder, s.powerCut, s.Prints(s.Node(1), "service stop one --yes", true), s.stockOnLUN)
		}),
		sanSetup{thin: true}.Case("vm/lun-thin", func(s *san) error {
			s.VolumeSize = "200M"
			return harness.InTurn(s.createVolume, func() error {
				return s.parts(s.snapshots, s.rehearsals, s.upgradeUndone, s.schedules, s.thinBackups, s.poolFull, s.thinHolderHangs, s.stoppedThin)
			})
		}),
	}
}
