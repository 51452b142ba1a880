package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install"
	"github.com/keepone-ha/keepone/pkg/install/remote"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

func nodeCommand(c *console.Console) *cobra.Command {
	return commandGroup("node", "List, add and remove nodes", "keepone node list",
		nodeListCommand(c), nodeAddCommand(c), nodeRemoveCommand(c))
}

func nodeListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use:     "list",
		Short:   "List the nodes with their state",
		Example: "keepone node list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		st, err := fetchStatus(cmd.Context(), c)
		return result{
			value: struct {
				Schema int           `json:"schema"`
				Nodes  []status.Node `json:"nodes"`
			}{status.Schema, st.Nodes},
			text: func(w io.Writer, s terminal.Style) error { return report.NodesText(w, st, s) },
		}, err
	})
}

func nodeAddCommand(c *console.Console) *cobra.Command {
	var lifetime time.Duration
	var quiet bool
	var answersFile string
	cmd := &cobra.Command{
		Use:   "add [NAME | USER@HOST...]",
		Short: "Add a node, or print the command that joins it",
		Long: "Prints a `keepone join` command. Run that on the new node, which must have the same version of keepone. The node is " +
			"then added to the cluster document. With NAME, only a node of that name can join.\n\n" +
			"With USER@HOST, keepone does all of this over ssh: it installs this node's package on the new node and runs `keepone " +
			"join` there.\n\n" +
			"If the cluster document already contains the node, the output is a token for `keepone join --server`.\n\n" +
			"A command or token is shown only once. It is valid for one node, until it expires.",
		Args:    cobra.ArbitraryArgs,
		Example: "keepone node add\nkeepone node add root@n2 root@n3",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if slices.ContainsFunc(args, remote.IsTarget) {
			return remote.Add(cmd.Context(), c, args, answersFile)
		}
		if len(args) > 1 || answersFile != "" {
			return console.WrongUsage(errors.New("specify one name, or ssh targets such as root@n2"))
		}
		request := api.Token{For: lifetime}
		if len(args) > 0 {
			request.Node = core.NodeName(args[0])
			if err := pki.CheckName(request.Node); err != nil {
				return console.WrongUsage(err)
			}
		}
		return install.PrintInvitation(cmd.Context(), c, request, quiet)
	}
	durationFlag(cmd, &lifetime, "for", 24*time.Hour, "`duration` after which the command or token expires")
	cmd.Flags().StringVar(&answersFile, "answers", "", "with USER@HOST: `file` with the answers for `keepone join`")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only the command or token")
	return cmd
}

func nodeRemoveCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster permanently",
		Long: "The node's certificate becomes invalid, so the node can only return by joining again.\n\n" +
			"The command is refused while the node runs a service or is being fenced. Run `keepone drain NODE` first, or `keepone " +
			"fence NODE` if the node is lost. It is also refused while VMs depend on the node, because keepone could not restart them afterwards.",
		Args:    cobra.ExactArgs(1),
		Example: "keepone node remove n4",
	}
	force := cmd.Flags().Bool("force", false, "remove the node even if VMs depend on it")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.Confirm(cmd.Context(), fmt.Sprintf("%s will be removed from the cluster. Its certificate becomes invalid. "+
			"It can only return by joining again.", args[0])); err != nil {
			return err
		}
		if err := c.CallAndFollow(cmd.Context(), api.MethodLeave, api.Leave{Node: core.NodeName(args[0]), Force: *force}, nil); err != nil {
			return err
		}
		c.Printf("Done: %s is removed. Remove it from the cluster document too, once the document lists three other nodes.\n", args[0])
		return nil
	}
	return cmd
}
