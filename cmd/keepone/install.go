package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install"
	"github.com/keepone-ha/keepone/pkg/install/adopt"
	"github.com/keepone-ha/keepone/pkg/install/bridge"
	"github.com/keepone-ha/keepone/pkg/install/cephrotate"
	"github.com/keepone-ha/keepone/pkg/install/cephsetup"
	"github.com/keepone-ha/keepone/pkg/install/leave"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func initCommand(c *console.Console) *cobra.Command {
	var o install.InitOptions
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster with this node as its first member",
		Long: "On a terminal, the command detects the settings of this node, its network and Ceph, asks for the rest, and shows a " +
			"summary before it changes anything. It then writes the cluster document, creates keepone's Ceph user, starts keepone " +
			"and checks it.\n\n" +
			"With --answers it does the same without questions. /usr/share/doc/keepone/examples/answers.toml lists every key.\n\n" +
			"With --config or --cluster it only creates the cluster's CA, this node's certificate and the keys, and stores the " +
			"cluster document for the first start of keeponed. That needs no network. Passwords in the file may be plain text: " +
			"keepone seals them, also in the file itself.",
		Example: "keepone init\nkeepone init --answers answers.toml\nkeepone init --name n1 --config cluster.toml",
	}
	o.PrepareBackups = func(ctx context.Context, service core.ServiceName, place core.BackupPlace, keyFile string) error {
		return prepareDestination(ctx, c, service, place, keyFile)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return install.Init(cmd.Context(), c, o) }
	nodeFlags(cmd, &o.Node)
	cmd.Flags().StringVar(&o.Document, "config", "", "`file` with the cluster document; it must list this node")
	cmd.Flags().StringVar(&o.Cluster, "cluster", "", "`name` of the cluster, without --config")
	cmd.Flags().StringVar(&o.Answers, "answers", "", "`file` with the answers, for an unattended setup")
	return cmd
}

func joinCommand(c *console.Console) *cobra.Command {
	var o install.JoinOptions
	cmd := &cobra.Command{
		Use:   "join [LINE]",
		Short: "Join this node to a cluster",
		Long: "Run `keepone node add` on a member first. It prints this command with its LINE.\n\n" +
			"The command detects this node's settings, asks for the rest, and shows them before the cluster adds the node. It then " +
			"copies the configuration and key of the Ceph client, and starts keepone. If it is interrupted, run it again.\n\n" +
			"With --server, the cluster document must already contain this node. The command then asks for the token that `keepone " +
			"node add NODE` has printed.\n\n" +
			"Without a terminal, LINE or the token can be passed on standard input.",
		Args:    cobra.ArbitraryArgs,
		Example: "keepone join 10.0.0.1,10.1.0.1/7480/keepone1.…\nkeepone join --name n2 --server 10.0.0.1",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Line = args
		return install.Join(cmd.Context(), c, o)
	}
	nodeFlags(cmd, &o.Node)
	cmd.Flags().StringArrayVar(&o.Servers, "server", nil, "`address` of a member; repeat the option to try several members")
	cmd.Flags().StringVar(&o.Answers, "answers", "", "`file` with the answers, for an unattended setup")
	cmd.Flags().StringVar(&o.LineFile, install.LineFileFlag, "", "`file` that contains LINE")
	cmd.Flags().StringVar(&o.Token, "token", "", "join `token`; other users of this machine can see it in the process list")
	return cmd
}

// nodeFlags adds the options from which init and join write a node file.
func nodeFlags(cmd *cobra.Command, o *install.NodeOptions) {
	cmd.Flags().StringVar(&o.Name, "name", "", "`name` of this node, if it has no node file yet")
	cmd.Flags().StringArrayVar(&o.Links, "link", nil,
		"this node's `address` on a link; repeat the option for each link (default: from the cluster document)")
}

func adoptCommand(c *console.Console) *cobra.Command {
	var o adopt.Options
	var servers []string
	cmd := &cobra.Command{
		Use:   "adopt [USER@HOST]",
		Short: "Migrate an existing front-end into a service",
		Long: "Copies the whole system of the old machine over ssh while the front-end keeps running. After a confirmation, the " +
			"command stops the old front-end, copies the remaining changes, and starts the service. The front-end is unavailable " +
			"only during this switch, and VMs keep running. If the copy is interrupted, the old front-end is unchanged, and the " +
			"same command resumes the copy.\n\n" +
			"For an HA zone of OpenNebula, name any one server. The command stops all servers, and turns a copy of the leader " +
			"into a single front-end with the floating address.\n\n" +
			"After the switch, the front-end on the old machine stays disabled, even after a reboot. `keepone adopt --undo` starts " +
			"it again. `keepone adopt --commit` makes the migration final.",
		Args:    cobra.MaximumNArgs(1),
		Example: "keepone adopt --check root@10.0.0.60\nkeepone adopt root@10.0.0.60 --size 40G\nkeepone adopt --undo\nkeepone adopt --commit",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Target = strings.Join(args, "")
		if err := atMostOneFlag(cmd, "check", "undo", "commit", "resume"); err != nil {
			return err
		}
		takesChecked := o.Undo || o.Commit || o.Resume
		if len(o.Checked) > 0 && !takesChecked {
			return console.WrongUsage(errors.New("--checked needs --undo, --commit or --resume"))
		}
		if o.Target != "" {
			if err := adopt.CheckTarget(o.Target); err != nil {
				return console.WrongUsage(err)
			}
		}
		var err error
		if o.Servers, err = adopt.ParseServers(servers); err != nil {
			return console.WrongUsage(err)
		}
		return adopt.Run(cmd.Context(), c, o)
	}
	f := cmd.Flags()
	f.StringVar(&o.Service, "service", "", "`service` that receives the front-end (default: the only one)")
	f.StringVar(&o.Size, "size", "", "`size` of the service's image, such as 40G")
	f.StringVar(&o.Bandwidth, "bandwidth", "", "maximum `size` to copy per second, such as 50M")
	f.StringVar(&o.Answers, "answers", "", "TOML `file` with the answers to all questions: old, size, switch")
	f.StringArrayVar(&servers, "server", nil, "SSH destination of another `host` of an HA zone, as NAME=USER@HOST (default: the same user at the host of its endpoint)")
	f.BoolVar(&o.SkipStores, "skip-datastores", false, "do not copy the images in /var/lib/one/datastores")
	f.BoolVar(&o.Check, "check", false, "only report what would be done")
	f.BoolVar(&o.Undo, "undo", false, "stop the service and start the old front-end again")
	f.StringSliceVar(&o.Checked, "checked", nil, "with --undo: do not query this `host`, because you have verified that it runs only VMs that it ran at the switch. "+
		"With --undo or --commit: skip this server of an HA zone if it is unreachable. With --resume: this old machine is gone permanently")
	f.BoolVar(&o.Commit, "commit", false, "make the migration final, which disables --undo")
	f.BoolVar(&o.Resume, "resume", false, "complete an interrupted switch (done automatically at boot)")
	return cmd
}

func bridgeCommand(c *console.Console) *cobra.Command {
	var port string
	create := &cobra.Command{
		Use:   "create [NAME]",
		Short: "Create a bridge on this machine for the front-end's network",
		Long: "Creates a bridge on a network card, bond or VLAN, and moves the addresses of that interface to the bridge. The command " +
			"edits the configuration of ifupdown, systemd-networkd or netplan, and reverts the change if no other machine is " +
			"reachable afterwards.\n\n" +
			"The default name is " + bridge.DefaultName + ".",
		Example: "keepone bridge create\nkeepone bridge create br1 --port eno2",
		Args:    cobra.MaximumNArgs(1),
	}
	create.RunE = func(cmd *cobra.Command, args []string) error {
		name := bridge.DefaultName
		if len(args) > 0 {
			name = args[0]
		}
		return bridge.Create(cmd.Context(), c, name, port)
	}
	create.Flags().StringVar(&port, "port", "", "`name` of the interface for the bridge (default: the one with the default route)")
	apply := &cobra.Command{
		Use:     "apply",
		Short:   "Apply the planned network change (run by `create` as a unit)",
		Hidden:  true,
		Example: "keepone bridge apply",
		RunE:    func(cmd *cobra.Command, _ []string) error { return bridge.LocalChange().Run(cmd.Context()) },
	}
	revert := &cobra.Command{
		Use:     "revert",
		Short:   "Undo a network change that was interrupted",
		Long:    "Does nothing if the last change was completed or has already been undone.",
		Example: "keepone bridge revert",
		RunE:    func(cmd *cobra.Command, _ []string) error { return bridge.LocalChange().Revert(cmd.Context()) },
	}
	return commandGroup("bridge", "Create the bridge to the front-end's network", "keepone bridge create", create, apply, revert)
}

func cephCommand(c *console.Console) *cobra.Command {
	return commandGroup("ceph", "Configure Ceph for keepone", "keepone ceph setup --check", cephSetupCommand(c), cephRotateKeyCommand(c))
}

func cephRotateKeyCommand(c *console.Console) *cobra.Command {
	var o cephrotate.Options
	cmd := &cobra.Command{
		Use:   "rotate-key",
		Short: "Replace keepone's Ceph key on all nodes",
		Long: "Creates a new Ceph user with the caps of the current one. Every node tests the new key, and then all nodes switch to it " +
			"without a restart. Services keep running.\n\n" +
			"A mapped volume keeps the key with which it was mapped. The command lists these services and exits with 4. After their " +
			"next switchover, run it again to delete the old user. Also run it again after an interruption, on any node.\n\n" +
			"The command uses Ceph's admin key on this node only. Without that key it prints the commands to run on another machine.",
		Example: "keepone ceph rotate-key\nkeepone ceph rotate-key --key-type aes256k\nkeepone ceph rotate-key --cancel",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cephrotate.Run(cmd.Context(), c, o) }
	flags := cmd.Flags()
	flags.StringVar(&o.KeyType, "key-type", "", "`name` of the new key's type: aes or aes256k (default: the type that Ceph prefers)")
	flags.StringVar(&o.AdminKeyring, "admin-keyring", "", "`file` with the key of client.admin (default: ceph.client.admin.keyring or ceph.keyring beside ceph.conf)")
	flags.StringVar(&o.NewKeyring, "new-keyring", "", "`file` with the key of the new user, if it was created on another machine")
	flags.BoolVar(&o.AllowDown, "allow-down", false, "continue without nodes that are down; they switch when they return")
	flags.BoolVar(&o.KeepOldUser, "keep-old-user", false, "finish without deleting the old user, because other programs use it")
	flags.BoolVar(&o.Cancel, "cancel", false, "cancel a rotation before the nodes have switched, and delete the new user")
	return cmd
}

func cephSetupCommand(c *console.Console) *cobra.Command {
	var o cephsetup.Options
	var check, remove bool
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Print or check the commands for keepone's pool and Ceph user",
		Long: "Prints a shell script that creates the pools of the volumes if they are missing, and keepone's Ceph user with its caps. Review the " +
			"script, then run it on a machine that has Ceph's admin key. The command itself changes nothing.\n\n" +
			"With --tune the script also changes Ceph's timing, so that a Ceph on keepone's nodes recovers sooner from the loss of a node. " +
			"It gives the benefit and the risk of each setting.\n\n" +
			"With --check it tests the permissions of this node's key, and lists recommended settings that are missing from Ceph's " +
			"configuration database. The exit code is 1 if a cap is missing.\n\n" +
			"With --remove the script removes keepone's user, settings and blocklist entries. All services must be stopped, or have left.",
		Example: "keepone ceph setup > ceph.sh\nkeepone ceph setup --document cluster.toml > ceph.sh\nkeepone ceph setup --check",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := atMostOneFlag(cmd, "remove", "check", "tune"); err != nil {
			return err
		}
		if remove && (o.Document != "" || len(o.Pools) > 0) {
			return console.WrongUsage(errors.New("--remove uses the current document: omit --document and --pool"))
		}
		if remove {
			return leave.PrintCephRemoval(cmd.Context(), c)
		}
		if !check {
			if snapshot, err := c.Snapshot(cmd.Context()); err == nil { // there may be no cluster yet
				o.ReadPools = opennebula.Pools(&snapshot.State)
			}
			return cephsetup.Print(cmd.Context(), c, o)
		}
		if o.Document != "" || len(o.Pools) > 0 {
			return console.WrongUsage(errors.New("--check uses the current document and the pools of its images: omit --document and --pool"))
		}
		return cephsetup.Check(cmd.Context(), c)
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Document, "document", "", "use the cluster document in this `file`, - for standard input (default: the current document)")
	flags.StringArrayVar(&o.Pools, "pool", nil, "`name` of an additional pool for images, or POOL/NAMESPACE; may be repeated")
	flags.BoolVar(&o.Tune, "tune", false, "also change Ceph's timing for a faster recovery")
	flags.BoolVar(&check, "check", false, "check the caps and settings")
	flags.BoolVar(&remove, "remove", false, "print a script that removes keepone from Ceph")
	return cmd
}
