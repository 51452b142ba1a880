package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/install"
	"github.com/keepone-ha/keepone/pkg/install/adopt"
	"github.com/keepone-ha/keepone/pkg/install/bridge"
	"github.com/keepone-ha/keepone/pkg/install/cephsetup"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/console"
)

func initCommand(c *console.Console) *cobra.Command {
	var o install.InitOptions
	cmd := &cobra.Command{
		Use: "init", Short: "Create a cluster with this node as its first member",
		Long: "On a terminal it finds out what it can about this node, its network and Ceph, and asks for the rest. It shows a summary before it changes anything. " +
			"Then it writes the cluster document, creates keepone's Ceph user, starts keepone and checks it.\n\n" +
			"With --answers it does the same without questions. /usr/share/doc/keepone/examples/answers.toml has every key.\n\n" +
			"With --config or --cluster it only creates the cluster's CA, this node's certificate and the keys, and stores the cluster document for the first start of keeponed. " +
			"No network is needed. Passwords in the file may be plain text: keepone seals them, in the file too.",
		Example: "keepone init\nkeepone init --answers answers.toml\nkeepone init --name n1 --config cluster.toml",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return install.Init(cmd.Context(), c, o) }
	nodeFlags(cmd, &o.Node)
	cmd.Flags().StringVar(&o.Document, "config", "", "`file` with the cluster document; it must name this node")
	cmd.Flags().StringVar(&o.Cluster, "cluster", "", "`name` of the cluster, without --config")
	cmd.Flags().StringVar(&o.Answers, "answers", "", "`file` with the answers; nothing is asked")
	return cmd
}

func joinCommand(c *console.Console) *cobra.Command {
	var o install.JoinOptions
	cmd := &cobra.Command{
		Use: "join [LINE]", Short: "Join this node to a cluster", Args: cobra.ArbitraryArgs,
		Long: "LINE is what `keepone node add` has printed on a member. The command finds out this node's settings, asks for what it can't find out, " +
			"and shows them before the cluster adds the node. It copies the configuration and the key of the Ceph client, and starts the node. " +
			"After an interruption, run the same command again.\n\n" +
			"With --server, the cluster document must have this node already. The command then asks for the token that `keepone node add NODE` has printed.\n\n" +
			"Without a terminal, the line or the token can come from standard input.",
		Example: "keepone join 10.0.0.1,10.1.0.1/7480/keepone1.…\nkeepone join --name n2 --server 10.0.0.1",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Line = args
		return install.Join(cmd.Context(), c, o)
	}
	nodeFlags(cmd, &o.Node)
	cmd.Flags().StringArrayVar(&o.Servers, "server", nil, "`address` of a member; repeat it to name others that may be tried")
	cmd.Flags().StringVar(&o.Answers, "answers", "", "`file` with the answers, so that nothing is asked")
	cmd.Flags().StringVar(&o.LineFile, install.LineFileFlag, "", "`file` with the line of `keepone node add`")
	cmd.Flags().StringVar(&o.Token, "token", "", "the `token`; other users of this machine can see it in the list of processes")
	return cmd
}

// nodeFlags adds the options from which init and join write a node file.
func nodeFlags(cmd *cobra.Command, o *install.NodeOptions) {
	cmd.Flags().StringVar(&o.Name, "name", "", "`name` of this node, if it has no node file yet")
	cmd.Flags().StringArrayVar(&o.Links, "link", nil,
		"this node's `address` on a link; repeat it for each link (default: from the cluster document)")
}

func adoptCommand(c *console.Console) *cobra.Command {
	var o adopt.Options
	cmd := &cobra.Command{
		Use: "adopt [USER@HOST]", Short: "Move a running front-end from its machine into a service", Args: cobra.MaximumNArgs(1),
		Long: "Copies the whole system of the old machine over SSH while its front-end runs. After a confirmation it stops the old front-end, copies the rest, " +
			"and starts the service. Until then the old front-end stays as it is, also if the copy is interrupted: the same command continues it.\n\n" +
			"The old machine keeps its front-end off, also after a reboot. `keepone adopt --undo` starts it again, `keepone adopt --commit` removes this way back.",
		Example: "keepone adopt --check root@10.0.0.60\nkeepone adopt root@10.0.0.60 --size 40G\nkeepone adopt --undo\nkeepone adopt --commit",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Target = strings.Join(args, "")
		if err := atMostOneFlag(cmd, "check", "undo", "commit", "resume"); err != nil {
			return err
		}
		if len(o.Checked) > 0 && !o.Undo {
			return console.WrongUsage(errors.New("--checked needs --undo"))
		}
		if o.Target != "" {
			if err := adopt.CheckTarget(o.Target); err != nil {
				return console.WrongUsage(err)
			}
		}
		return adopt.Run(cmd.Context(), c, o)
	}
	f := cmd.Flags()
	f.StringVar(&o.Service, "service", "", "`service` that takes the front-end (default: the only one)")
	f.StringVar(&o.Size, "size", "", "`size` of the service's image, such as 40G")
	f.StringVar(&o.Bandwidth, "bandwidth", "", "most bytes per second of the copy: a `size` such as 50M")
	f.StringVar(&o.Answers, "answers", "", "TOML `file` with the answers to all questions: old, size, switch")
	f.BoolVar(&o.SkipStores, "skip-datastores", false, "do not copy the images in /var/lib/one/datastores")
	f.BoolVar(&o.Check, "check", false, "only report what would be done")
	f.BoolVar(&o.Undo, "undo", false, "stop the service and start the old front-end again")
	f.StringSliceVar(&o.Checked, "checked", nil, "with --undo: `host` that is not asked, because it runs only VMs that it ran at the switch")
	f.BoolVar(&o.Commit, "commit", false, "remove the way back to the old front-end")
	f.BoolVar(&o.Resume, "resume", false, "continue after the switch, as this node does when it boots")
	return cmd
}

func bridgeCommand(c *console.Console) *cobra.Command {
	var port string
	create := &cobra.Command{
		Use: "create [NAME]", Short: "Create a bridge on this machine, for the front-end's network",
		Long: "Moves the addresses of a network card, bond or VLAN to a new bridge on it. It changes the files of ifupdown, " +
			"systemd-networkd or netplan, and undoes that if no other machine answers afterwards.\n\nThe default name is " + bridge.DefaultName + ".",
		Example: "keepone bridge create\nkeepone bridge create br1 --port eno2",
		Args:    cobra.MaximumNArgs(1),
	}
	create.RunE = func(cmd *cobra.Command, args []string) error {
		return bridge.Create(cmd.Context(), c, append(args, bridge.DefaultName)[0], port)
	}
	create.Flags().StringVar(&port, "port", "", "`name` of the interface for the bridge (default: the one with the default route)")
	apply := &cobra.Command{
		Use: "apply", Short: "Make the planned change of the network; `create` starts this as a systemd unit", Hidden: true, Example: "keepone bridge apply",
		RunE: func(cmd *cobra.Command, _ []string) error { return bridge.LocalChange().Run(cmd.Context()) },
	}
	revert := &cobra.Command{
		Use: "revert", Short: "Undo a change of the network that was interrupted", Example: "keepone bridge revert",
		Long: "Does nothing after a change that was completed or undone.",
		RunE: func(cmd *cobra.Command, _ []string) error { return bridge.LocalChange().Revert(cmd.Context()) },
	}
	return commandGroup("bridge", "Create the bridge into the front-end's network", "keepone bridge create", create, apply, revert)
}

func cephCommand(c *console.Console) *cobra.Command {
	return commandGroup("ceph", "Configure Ceph for keepone", "keepone ceph setup --check", cephSetupCommand(c))
}

func cephSetupCommand(c *console.Console) *cobra.Command {
	var o cephsetup.Options
	var check bool
	cmd := &cobra.Command{
		Use: "setup", Short: "Print or check the Ceph user and settings for a fast failover",
		Long: "Prints a shell script that creates keepone's Ceph user with its caps. If Ceph runs on keepone's nodes, the script also has " +
			"settings with which Ceph recovers sooner from the loss of a node, each with its benefit and risk. Read it, then run it on a machine " +
			"that has Ceph's admin key. The command itself changes nothing.\n\n" +
			"With --check it tests what this node's key may do. The exit code is 1 if a cap is missing. " +
			"It also names recommended settings that Ceph's configuration database does not have.",
		Example: "keepone ceph setup > ceph.sh\nkeepone ceph setup --document cluster.toml > ceph.sh\nkeepone ceph setup --check",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !check {
			if snapshot, err := c.Snapshot(cmd.Context()); err == nil { // there may be no cluster yet
				o.ReadPools = opennebula.Pools(&snapshot.State)
			}
			return cephsetup.Print(cmd.Context(), c, o)
		}
		if o.Document != "" || len(o.Pools) > 0 {
			return console.WrongUsage(errors.New("--check uses the present document and the pools of its images: leave out --document and --pool"))
		}
		return cephsetup.Check(cmd.Context(), c)
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Document, "document", "", "use the cluster document in this `file`, - for standard input (default: the present document)")
	flags.StringArrayVar(&o.Pools, "pool", nil, "`name` of another pool that an image will need, or POOL/NAMESPACE; may be repeated")
	flags.BoolVar(&check, "check", false, "check the caps and settings")
	return cmd
}
