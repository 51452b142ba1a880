package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/remote"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func upgradeCommand(c *console.Console) *cobra.Command {
	var user string
	finalize := &cobra.Command{
		Use:   "finalize",
		Short: "Enable the new version's features on the whole cluster",
		Long: "Run it once every node runs the new version of keepone. Until then the features that need it stay disabled, and each " +
			"node can be downgraded. Afterwards, nodes with an older version are rejected. The command is refused while a node runs an " +
			"older version or does not respond.\n\n" +
			"It then renews keepone's programs in each front-end that is set up, and over SSH on each standalone host with a guard. " +
			"It names those that it could not reach, which keep their old programs until you repeat the command.",
		Example: "keepone upgrade finalize\nkeepone upgrade finalize --ssh-user admin",
	}
	finalize.Flags().StringVar(&user, "ssh-user", "root", "`user` for the login to standalone hosts: root, or one who may use sudo")
	finalize.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx := cmd.Context()
		if err := c.Confirm(ctx, "After this, no node can be downgraded to an older version."); err != nil {
			return err
		}
		if err := raiseLevel(ctx, c); err != nil {
			return err
		}
		snapshot, err := c.Snapshot(ctx)
		if err != nil {
			return err
		}
		renewFrontEnds(ctx, c, &snapshot.State)
		renewGuards(ctx, c, &snapshot.State, user)
		return ctx.Err()
	}
	return commandGroup("upgrade", "Finish an upgrade of keepone", "keepone upgrade finalize", finalize)
}

func raiseLevel(ctx context.Context, c *console.Console) error {
	var done api.Finalized
	if err := c.CallAndFollow(ctx, api.MethodFinalize, struct{}{}, &done); err != nil {
		return err
	}
	if done.Same {
		c.Printf("The cluster already uses all features of %s.\n", done.Version)
		return nil
	}
	if done.Changes != "" {
		c.Printf("New defaults apply to settings that the cluster document omits: %s.\n", done.Changes)
	}
	c.Printf("Done: the cluster uses all features of %s.\n", done.Version)
	return nil
}

// renewFrontEnds repeats the setup wherever it has run. A front-end without one may have its own automation. With
// auto_setup = false, OpenNebula's settings are the operator's.
func renewFrontEnds(ctx context.Context, c *console.Console, state *core.State) {
	for _, spec := range state.Spec.Services {
		service := spec.Name
		if _, isSetUp := opennebula.Setups.Get(state, string(service)); !isSetUp {
			continue
		}
		c.Printf("\nRenewing keepone's programs in %s.\n", service)
		err := openNebulaSetup(ctx, c, opennebula.SetupRequest{Service: service, OnlyProgram: spec.Guests.NoAutoSetup})
		if err != nil && !errors.Is(err, console.ErrProblemsFound) { // the setup has printed those
			c.Notice("%s keeps its old programs: %v. When it runs: `keepone opennebula setup %[1]s`", service, err)
		}
	}
}

// renewGuards installs this version on the standalone hosts that have a guard.
func renewGuards(ctx context.Context, c *console.Console, state *core.State, user string) {
	var targets []string
	for _, host := range state.Spec.Hosts {
		if _, hasGuard := opennebula.Guards.Get(state, string(host.Name)); hasGuard {
			targets = append(targets, user+"@"+cmp.Or(host.HostName, string(host.Name)))
		}
	}
	if len(targets) == 0 {
		return
	}
	c.Printf("\nRenewing keepone's programs on the standalone hosts.\n")
	if err := remote.AddGuards(ctx, c, targets, guardSteps(c)); err != nil {
		c.Notice("Not all hosts have the new programs: %v. `keepone host add USER@ADDRESS` takes another login.", err)
	}
}
