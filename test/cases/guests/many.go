package guests

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// withFourStartsPerHost sets a limit that the stand-in's quick starts reach. Its hosts would get 15 by default.
func withFourStartsPerHost(c *harness.Cluster) {
	c.Document += "\n[service.opennebula]\nstarts_per_host = 4\n"
}

// hundredVMs checks the order and the number of starts too. The last ten virtual machines have a priority.
func hundredVMs(ctx context.Context, s *cloud.Estate) error {
	templates := slices.Concat(slices.Repeat([]string{""}, 90), slices.Repeat([]string{"KEEPONE_PRIORITY = 5"}, 10))
	n, ids, err := s.Victim(ctx, templates...)
	if err != nil {
		return err
	}
	return harness.InTurn(
		func() error { return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return s.AwaitOutput(ctx, "status", "100 VMs of "+n.Name+" run again") },
		func() error { return errors.Join(s.StartedOnce(ids, n), inOrderAndFew(s.Log(ctx), ids[90:])) },
	)
}

var stateChange = regexp.MustCompile(`VM (\d+): state 3, LCM state (\d+)`)

// inOrderAndFew checks by the front-end's log that no more virtual machines have started at once than two hosts
// allow, and that the first ones had a priority.
func inOrderAndFew(log string, preferred []int) error {
	const atOnce = 2 * 4
	starting, moved := map[int]bool{}, 0
	for _, match := range stateChange.FindAllStringSubmatch(log, -1) {
		id, _ := strconv.Atoi(match[1]) // both have only digits
		switch state, _ := strconv.Atoi(match[2]); state {
		case cloud.VMMoves:
			if starting[id], moved = true, moved+1; moved <= atOnce && !slices.Contains(preferred, id) {
				return fmt.Errorf("virtual machine %d has no priority, and was number %d to start", id, moved)
			}
		case cloud.VMRunning:
			delete(starting, id)
		}
		if len(starting) > atOnce {
			return fmt.Errorf("these virtual machines started at once: %v", starting)
		}
	}
	if moved == 0 {
		return errors.New("the front-end's log has no move")
	}
	return nil
}

// placementOfVMs has a virtual machine for each rule of the choice of hosts. Each other node has room for two.
func placementOfVMs(ctx context.Context, s *cloud.Estate) error {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	n := nodes[0]
	fast, other := s.Others(n)[0], s.Others(n)[1]
	for host, template := range map[*lab.Node]string{fast: "LAB_MEMORY = 200\nDISKS = fast", other: "LAB_MEMORY = 200"} {
		if _, err := s.Oned(ctx, "one.host.update", host.Index-1, template, 1); err != nil {
			return err
		}
	}
	if _, err := s.Create(ctx, fast, "APART = db"); err != nil {
		return err
	}
	ids, err := s.Create(ctx, n, "SCHED_REQUIREMENTS = \"DISKS = fast\"\nKEEPONE_PRIORITY = 1", "APART = db", "", "KEEPONE_PRIORITY = -1", "PCI = yes", cloud.OnLocalDatastore, "KEEPONE_RESTART = no")
	if err != nil {
		return err
	}
	needsFast, apart, plain, waiting, never := ids[0], ids[1], ids[2], ids[3:6], ids[6]
	return harness.InTurn(
		func() error {
			return s.AwaitOutput(ctx, "what-if --lose "+n.Name, "3 VMs of "+n.Name+" would run again", "1 would wait for capacity, 2 would wait for "+n.Name)
		},
		func() error { return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, ids[:3], n) },
		func() error {
			return errors.Join(s.ExpectStarts(needsFast, n.Name, fast.Name), s.ExpectStarts(apart, n.Name, other.Name), s.ExpectStarts(plain, n.Name, other.Name))
		},
		func() error {
			return s.AwaitOutput(ctx, "status", "3 VMs of "+n.Name+" run again on", "1 waits for capacity, 2 wait for "+n.Name,
				"enough free memory", "it has a PCI device of "+n.Name, "its disks are only on "+n.Name)
		},
		func() error { return s.AwaitOutput(ctx, "history", "1 waits for capacity") },
		func() error { return s.AwaitBack(ctx, n) },
		func() error { return s.AwaitRestart(ctx, waiting, nil) },
		func() error {
			return errors.Join(s.ExpectStarts(waiting[0], n.Name, n.Name), s.ExpectStarts(waiting[1], n.Name, n.Name), s.ExpectStarts(never, n.Name))
		},
	)
}

// The LCM states by what the loss of their host must lead to.
var (
	// OpenNebula's own start, and what is done beside a running virtual machine.
	statesThatRestart = []int{cloud.VMOff, cloud.VMBoot, cloud.VMRunning, 5, 6, cloud.VMUnknown, 17, 20, 24, 25, 26, 35, 36, 37, 57, 59, 61, 62, 66, 69}
	// A user wants it to end, it is off, or only an operator can tell where its files are.
	statesThatStay = []int{8, 9, 10, 11, 12, 15, 18, 23, 27, 29, 30, 31, 33, 34, 38, 40, 43, 44, 51, 52, 53, 63, 65, 70, 71}
)

// vmsInEachState loses the front-end's node, so that no driver works on its virtual machines any more. Two more
// are being migrated live, one to that node and one from it.
func vmsInEachState(ctx context.Context, s *cloud.Estate) error {
	const migrates, none = 4, -1
	n, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	states, other := slices.Concat(statesThatRestart, statesThatStay), s.AnyUp(n)
	ids, err := s.Create(ctx, n, make([]string, len(states)+1)...)
	if err != nil {
		return err
	}
	arriving, err := s.Create(ctx, other, "")
	if err != nil {
		return err
	}
	restart, stay, leaving := ids[:len(statesThatRestart)], ids[len(statesThatRestart):len(states)], ids[len(states)]
	forced := [][3]int{{leaving, migrates, other.Index - 1}, {arriving[0], migrates, n.Index - 1}}
	for i, state := range states {
		forced = append(forced, [3]int{ids[i], state, none})
	}
	for _, f := range forced {
		if _, err := s.Oned(ctx, "lab.vm.force", f[0], f[1], f[2]); err != nil {
			return err
		}
	}
	restart = append(slices.Clone(restart), leaving)
	return harness.InTurn(
		func() error { return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, slices.Concat(restart, arriving), n) },
		func() error { return s.AwaitOutput(ctx, "status", "wait for an operator") },
		func() error { return errors.Join(s.StartedOnce(restart, n), s.ExpectStarts(arriving[0], other.Name)) },
		func() (err error) {
			for _, id := range stay {
				err = errors.Join(err, s.ExpectStarts(id, n.Name))
			}
			return err
		},
	)
}
