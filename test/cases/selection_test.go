package cases

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/test/lab"
	"github.com/keepone-ha/keepone/test/lab/labtest"
)

// short has the cases that `make test` runs, with the guarantee or feature that each one shows.
// Together they take about three minutes on two cores, without the virtual machine. To add a case,
// take another one out.
var short = []struct{ name, shows string }{
	{"leader-and-holder-lost", "I1: one new grant after the leader and the holder are lost at once"},
	{"operator/recover", "I2: the epoch rises after the majority is lost"},
	{"fence/bmc", "I3: nothing starts while a BMC ignores the power-off"},
	{"bmc-dead", "I3: without a BMC, the holder is cut off from the storage"},
	{"i6/paused-before-map", "I4: a node that hung during a start does not continue it"},
	{"i5/lease-end-contained", "I5: the guard alone stops the service when the lease ends"},
	{"i6/stopped-holder", "I6: a holder that continues after a failover can't write"},
	{"i7/stop-without-daemon", "I7: a stop without quorum, daemon, Ceph and configuration"},
	{"power-cut", "I8: records and edited files survive a failover"},
	{"switchover", "a planned move"},
	{"daemon-restart-adopts", "rolling upgrade: a new daemon adopts the running service"},
	{"volume/snapshot", "snapshots"},
	{"volume/rollback", "rollback to a snapshot"},
	{"volume/backup", "backup and restore"},
	{"opennebula/hosts", "fencing of OpenNebula's hosts"},
	{"guests/placement", "restart of the virtual machines of a lost host"},
	{"pcmk/power-cut-promotable", "Pacemaker: failover"},
	{"pcmk/operator-one", "Pacemaker: the operator's commands"},
	{"first-evening/init", "install: the dialogue of keepone init"},
	{"join/line", "install: more nodes join"},
	{"notify/leader-lost", "notifications"},
	{"web/browser", "the web page"},
	{"operator/metrics", "metrics"},
	{"vm/kernel/form", "the package, its units and kernel RBD, on a virtual machine"},
}

func selection() labtest.Selection {
	var s labtest.Selection
	for _, c := range short {
		s.Short = append(s.Short, c.name)
	}
	return s
}

func TestSelectedCasesExist(t *testing.T) {
	all, machines := All(), 0
	for _, name := range selection().Short {
		i := slices.IndexFunc(all, func(c lab.Case) bool { return c.Name == name })
		switch {
		case i < 0:
			t.Errorf("there is no case %s", name)
		case all[i].Machines:
			machines++
		case all[i].Prepare != nil:
			t.Errorf("%s first builds a system or a release, for which make test has no time", name)
		}
	}
	if machines != 1 {
		t.Errorf("%d cases have virtual machines, expected 1", machines)
	}
}

func TestEachGuaranteeHasACase(t *testing.T) {
	shown := map[string]bool{}
	for _, c := range short {
		guarantee, _, _ := strings.Cut(c.shows, ":")
		shown[guarantee] = true
	}
	for i := 1; i <= 8; i++ {
		if !shown[fmt.Sprintf("I%d", i)] {
			t.Errorf("no case of make test shows I%d", i)
		}
	}
}
