package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install"
	"github.com/keepone-ha/keepone/pkg/install/remote"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

func nodeCommand(c *console.Console) *cobra.Command {
	return commandGroup("node", "List, add and remove nodes", "keepone node list",
		nodeListCommand(c), nodeAddCommand(c), nodeRemoveCommand(c))
}

func nodeListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use: "list", Short: "List the nodes", Example: "keepone node list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		status, err := fetchStatus(cmd.Context(), c)
		return result{
			value: struct {
				Schema int           `json:"schema"`
				Nodes  []report.Node `json:"nodes"`
			}{report.Schema, status.Nodes},
			text: func(w io.Writer, s terminal.Style) error { return report.NodesText(w, status, s) },
		}, err
	})
}

func nodeAddCommand(c *console.Console) *cobra.Command {
	var valid time.Duration
	var quiet bool
	var answersFile string
	cmd := &cobra.Command{
		Use: "add [NAME | USER@HOST...]", Short: "Add a new node, or print the command with which it joins", Args: cobra.ArbitraryArgs,
		Long: "Run the printed command on the new node, which must have the same version of keepone. It adds the node to the cluster document. " +
			"With NAME only a node of that name can join.\n\n" +
			"With USER@HOST the command does all this over ssh: it installs the package of this node on the other one, and runs `keepone join` there.\n\n" +
			"If the cluster document has the node already, the output is a token for `keepone join --server`.\n\n" +
			"Commands and tokens are shown once. They work for one node, until they expire.",
		Example: "keepone node add\nkeepone node add root@n2 root@n3",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if slices.ContainsFunc(args, remote.IsTarget) {
			return remote.Add(cmd.Context(), c, args, answersFile)
		}
		if len(args) > 1 || answersFile != "" {
			return console.WrongUsage(errors.New("give one name, or nodes for ssh such as root@n2"))
		}
		ask := op.Token{For: valid}
		if len(args) > 0 {
			ask.Node = core.NodeName(args[0])
			if err := pki.CheckName(ask.Node); err != nil {
				return console.WrongUsage(err)
			}
		}
		return install.PrintInvitation(cmd.Context(), c, ask, quiet)
	}
	durationFlag(cmd, &valid, "for", 24*time.Hour, "`duration` after which the command or token expires")
	cmd.Flags().StringVar(&answersFile, "answers", "", "with USER@HOST: `file` with the answers for `keepone join`")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only the command or token")
	return cmd
}

func nodeRemoveCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NODE", Short: "Remove a node from the cluster for good", Args: cobra.ExactArgs(1),
		Long:    "It is refused while the node holds a service or is being fenced. First run `keepone drain NODE`, or `keepone fence NODE` if it is lost.",
		Example: "keepone node remove n4",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.Confirm(cmd.Context(), fmt.Sprintf("%s will be removed from the cluster. Its certificate becomes invalid. "+
			"To come back, it must join again.", args[0])); err != nil {
			return err
		}
		if err := c.CallAndFollow(cmd.Context(), op.MethodLeave, op.Leave{Node: core.NodeName(args[0])}, nil); err != nil {
			return err
		}
		c.Printf("Done: %s is removed. Remove it from the cluster document too, as soon as that has three other nodes.\n", args[0])
		return nil
	}
	return cmd
}
