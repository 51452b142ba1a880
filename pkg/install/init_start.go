package install

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/install/remote"
)

// electionTimeout allows for the first election on a busy machine. It usually takes a second.
const electionTimeout = time.Minute

// startFirst starts keepone and returns when keeponed leads its new cluster. Without systemd it
// returns false.
func startFirst(ctx context.Context, c *console.Console) (bool, error) {
	c.Notice("Waiting until keepone has started ...")
	started, err := startUnits(ctx)
	if err != nil {
		return false, fmt.Errorf("%w. Then run `keepone init` again", err)
	}
	if !started {
		return false, nil
	}
	return true, awaitLeader(ctx, c)
}

// awaitLeader waits until the cluster has a leader that this node knows.
func awaitLeader(ctx context.Context, c *console.Console) error {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for {
		status, err := fetchStatus(ctx, c)
		if err == nil && status.Quorum && status.Leader != "" {
			return nil
		}
		if clock.Pause(ctx, 300*time.Millisecond) != nil {
			if err == nil {
				err = console.ErrNoQuorum
			}
			return fmt.Errorf("%w: keeponed has not become the leader of its new cluster after %s: %w. `journalctl -u keeponed` shows why", console.ErrFailed, electionTimeout, err)
		}
	}
}

// start starts the new cluster's first member, checks it, and prints what is left to do.
func (f *firstNode) start(ctx context.Context) error {
	started, err := f.startUnits(ctx, f.c)
	if err != nil {
		return err
	}
	invitation, complete := "", false
	if started {
		f.c.Printf("\nDone: the cluster is created, and keepone runs on this node.\n")
		f.hasDestination = f.prepareDestination(ctx)
		showProblems(ctx, f.c, !f.ceph.later)
		if f.a.Asks {
			if complete, err = f.addOthers(ctx); err != nil {
				return err
			}
			if !complete { // only at a terminal, because the line is a secret
				invitation = invitationLine(ctx, f.c)
			}
		}
	} else {
		f.c.Printf("\nDone: the cluster is created.\nThis machine does not run systemd: start keepone-guard and keeponed.\n")
	}
	f.nextSteps(complete, invitation)
	return nil
}

// addOthers asks for nodes to add over SSH. complete reports whether the cluster has at least three
// nodes then.
func (f *firstNode) addOthers(ctx context.Context) (complete bool, err error) {
	const fewest = 2
	f.c.Notice("\nA cluster needs at least three nodes. keepone can install itself on the others over SSH, and add them.")
	text, err := f.a.Text(ctx, dialogue.Question{
		Key: "other-nodes", Text: "Other nodes, such as root@n2 root@n3, or Enter to add them later",
		Check: func(text string) error {
			for _, target := range strings.Fields(text) {
				if !remote.IsTarget(target) {
					return fmt.Errorf("%s has no user: write it as root@%[1]s", target)
				}
			}
			return nil
		},
	})
	targets := strings.Fields(text)
	if err != nil || len(targets) == 0 {
		return false, err
	}
	if err := remote.Add(ctx, f.c, targets, ""); err != nil {
		f.c.Notice("keepone: %v", err)
		return false, nil
	}
	return len(targets) >= fewest, nil
}

// showProblems runs doctor and prints what has to be corrected now.
func showProblems(ctx context.Context, c *console.Console, hasPool bool) {
	var found api.Doctor
	if err := c.QueryAllNodes(ctx, api.MethodDoctor, &found); err != nil {
		c.Notice("keepone doctor does not respond: %v.", err)
		return
	}
	wrong := problemsNow(found, hasPool)
	if len(wrong) == 0 {
		return
	}
	c.Printf("\nThese checks failed. `keepone doctor` repeats them:\n")
	for _, check := range wrong {
		c.Printf("%s", item("  - ", terminal.WithFullStop(check.What+": "+check.Text)))
	}
}

// problemsNow returns the failed checks that a cluster of one node without a volume could pass. hasPool says
// that init has found or created the pool, so that only the image can be missing.
func problemsNow(found api.Doctor, hasPool bool) []api.Check {
	return slices.DeleteFunc(slices.Clone(found.Checks), func(check api.Check) bool {
		awaitsVolumeCreate := check.Needs == api.NeedsImage && hasPool
		return check.OK || check.Needs == api.NeedsOtherNode || awaitsVolumeCreate
	})
}

// nextSteps prints the commands that complete the cluster. complete says that the cluster has all its nodes.
// invitation is the command with which the next node joins. If it is empty, the operator gets it from `keepone
// node add`.
func (f *firstNode) nextSteps(complete bool, invitation string) {
	number := 0
	step := func(format string, args ...any) {
		number++
		f.c.Printf("  %d. "+format, append([]any{number}, args...)...)
	}
	f.c.Printf("\nNext steps:\n")
	if f.ceph.later {
		step("Connect Ceph. This prints a script that creates the pool and the user:\n"+
			"       keepone ceph setup --document %s\n"+
			"     Run it on a machine with Ceph's admin key.\n"+
			"     Copy ceph.conf and the keyring that it writes to %s here.\n", f.document, filepath.Dir(f.node.Ceph.Conf))
	}
	if s := f.plan.service; s != nil && !hasBridge(s.Network.Bridge) {
		step("Create the bridge of the front-end on this node:\n       keepone bridge create %s\n", s.Network.Bridge)
	}
	if !complete {
		step("Add at least two other nodes, from here over SSH:\n" +
			"       keepone node add root@NODE root@NODE\n")
		if invitation == "" {
			f.c.Printf("     Or without SSH. This prints a command for each of them:\n       keepone node add\n")
		} else {
			f.c.Printf("     Or without SSH. Install the package on the next node, and run there:\n       %s\n"+
				"     `keepone node add` prints such a command for each further node.\n", invitation)
		}
	}
	if f.plan.service == nil {
		step("Add the front-end's service to the cluster document:\n" +
			"       keepone config show --document > cluster.toml\n" +
			"       keepone config apply cluster.toml\n" +
			"     /usr/share/doc/keepone/examples/cluster.toml contains an example.\n")
		return
	}
	switch place := f.plan.service.Backup.Place; {
	case place.To != "" && !f.hasDestination:
		step("Prepare the destination of the backups:\n       keepone volume backup %s --init\n", f.plan.service.Name)
	case place.IsDirectory():
		step("Mount %s on the other nodes too, so that the backups continue without this one.\n", place)
	}
	if f.plan.service.Volume.LUN != "" {
		step("Create the front-end, with at most four fifths of the LUN if it is thin:\n       keepone volume create %s --size 40G\n", f.plan.service.Name)
		return
	}
	step("Create the front-end, or move a running one into the cluster:\n"+
		"       keepone volume create %s --size 40G\n"+
		"       keepone adopt root@OLD-FRONT-END\n", f.plan.service.Name)
}
