package cases

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/test/lab"
	"github.com/keepone-ha/keepone/test/lab/labtest"
	"github.com/keepone-ha/keepone/test/released"
)

type selected struct{ name, shows string }

// short has the cases that `make test` runs: one for each guarantee, for Pacemaker and for the browser. I11 needs two losses, so it is
// left to the scenarios and to api/losses.
var short = []selected{
	{"leader-and-holder-lost", "I1: one new grant after the leader and the holder are lost at once"},
	{"operator/recover", "I2: the epoch rises after the majority is lost"},
	{"fence/bmc", "I3: nothing starts while a BMC ignores the power-off"},
	{"i6/paused-before-map", "I4: a node that hung during a start does not continue it"},
	{"i5/lease-end-contained", "I5: the guard alone stops the service when the lease ends"},
	{"i6/stopped-holder", "I6: a holder that continues after a failover can't write"},
	{"i7/stop-without-daemon", "I7: a stop without quorum, daemon, Ceph and configuration"},
	{"power-cut", "I8: records and edited files survive a failover"},
	{"power/back-in-the-middle", "I9: mains power returns during a shutdown"},
	{"fence/switch-reboot", "I10: a switch that reboots costs no node its power"},
	{"pcmk/power-cut-promotable", "Pacemaker: failover"},
	{"web/browser", "the web page"},
}

// inCI has the cases that CI adds, besides two upgrades. CI must not grow: to add a case, take another one out.
var inCI = []selected{
	{"bmc-dead", "without a BMC, the holder is cut off from the storage"},
	{"switchover", "a planned move"},
	{"daemon-restart-adopts", "rolling upgrade: a new daemon adopts the running service"},
	{"volume/snapshot", "snapshots"},
	{"volume/rollback", "rollback to a snapshot"},
	{"volume/backup", "backup and restore"},
	{"opennebula/hosts", "fencing of OpenNebula's hosts"},
	{"guests/rollback-resume", "nobody starts a second copy of a virtual machine after a rollback"},
	{"guests/placement", "restart of the virtual machines of a lost host"},
	{"pcmk/operator-one", "Pacemaker: the operator's commands"},
	{"first-evening/init", "install: the dialogue of keepone init"},
	{"join/line", "install: more nodes join"},
	{"notify/leader-lost", "notifications"},
	{"operator/metrics", "metrics"},
	{"vm/kernel/form", "the package, its units and kernel RBD, on a virtual machine"},
}

func selection() labtest.Selection {
	var s labtest.Selection
	for _, c := range short {
		s.Short = append(s.Short, c.name)
	}
	for _, c := range inCI {
		s.CI = append(s.CI, c.name)
	}
	releases := released.All()
	oldest, newest := releases[0], releases[len(releases)-1]
	s.CI = append(s.CI, "upgrade/from-"+oldest.Name, "upgrade/from-"+newest.Name)
	return s
}

func TestSelectedCasesExist(t *testing.T) {
	all, s := All(), selection()
	for _, name := range slices.Concat(s.Short, s.CI) {
		i := slices.IndexFunc(all, func(c lab.Case) bool { return c.Name == name })
		if i < 0 {
			t.Errorf("there is no case %s", name)
			continue
		}
		needsPreparation := all[i].Machines || all[i].Prepare != nil
		if needsPreparation && slices.Contains(s.Short, name) {
			t.Errorf("%s first builds a system or a release, for which make test has no time", name)
		}
	}
}

func TestEachGuaranteeHasACase(t *testing.T) {
	shown := map[string]bool{}
	for _, c := range short {
		guarantee, _, _ := strings.Cut(c.shows, ":")
		shown[guarantee] = true
	}
	for i := 1; i <= 10; i++ {
		if !shown[fmt.Sprintf("I%d", i)] {
			t.Errorf("no case of make test shows I%d", i)
		}
	}
}
