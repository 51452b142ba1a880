package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/install/adopt"
	"github.com/keepone-ha/keepone/pkg/install/assess"
)

func assessCommand(c *console.Console) *cobra.Command {
	options := assess.Options{OnTrials: func(left int) { c.Show("%s left\n", phrase.Count(left, "trial start")) }}
	cmd := reportCommand(c, &cobra.Command{
		Use:   "assess [USER@HOST]",
		Short: "Show what keepone could do for an existing cloud",
		Long: "Run it as root on an OpenNebula front-end, or anywhere with the front-end's SSH address. It needs no cluster and no " +
			"installation, and changes nothing.\n\n" +
			"For each host it shows which VMs could restart elsewhere and why the others could not, whether the other hosts have room, " +
			"and whether Ceph survives the loss. It then lists what to change before keepone can run the front-end, and what it could " +
			"not check. It reads OpenNebula's API, and logs in to the hosts as oneadmin.\n\n" +
			"With --try it also starts a paused stand-in for each kind of VM on each host, with empty scratch disks, and removes it at once.\n\n" +
			"The exit code is 1 if something has to be changed first, or if a check was not possible.",
		Args:    cobra.MaximumNArgs(1),
		Example: "keepone assess\nkeepone assess --try\nkeepone assess admin@10.0.0.60 -o json",
	}, func(cmd *cobra.Command, args []string) (result, error) {
		target := strings.Join(args, "")
		if len(args) > 0 {
			if err := adopt.CheckTarget(target); err != nil {
				return result{}, console.WrongUsage(err)
			}
		}
		site, err := adopt.OpenSite(cmd.Context(), c, target)
		if err != nil {
			return result{}, err
		}
		defer site.Close()
		found, err := assess.Run(cmd.Context(), site, options)
		return result{value: found, text: found.Text, problems: found.HasProblems()}, err
	})
	cmd.Flags().BoolVar(&options.Try, "try", false, "run trial starts on the hosts")
	return cmd
}
