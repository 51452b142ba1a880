// Command keepone is the command line for operators of a keepone cluster. It sends its requests to keeponed on
// the same node.
//
// Each file contains one top-level command, or a few related ones. A command is a function that takes
// the console and returns a cobra command, and rootCommand adds it to the tree.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/config"
)

func main() { os.Exit(execute()) }

func execute() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return run(ctx, console.New(os.Stdin, os.Stdout, os.Stderr), os.Args[1:])
}

// run runs one command and returns its exit code.
func run(ctx context.Context, c *console.Console, args []string) int {
	c.Views = features.Views
	root := rootCommand(c)
	root.SetArgs(args)
	root.SetIn(c.In)
	root.SetOut(c.Out)
	root.SetErr(c.Err)
	addBuiltinCommands(root)
	cmd, err := root.ExecuteContextC(ctx)
	c.PrintError(err, cmd.UseLine())
	return console.ExitCode(err)
}

// The groups of commands in `keepone --help`.
const (
	groupInspect   = "inspect"
	groupOperate   = "operate"
	groupConfigure = "configure"
)

// rootCommand returns the whole tree of commands. The manual pages and the shell completions are
// generated from it.
func rootCommand(c *console.Console) *cobra.Command {
	root := &cobra.Command{
		Use:   "keepone COMMAND",
		Short: "Keep exactly one OpenNebula front-end running on a cluster",
		Long: "keepone runs the front-end as a service: a container on shared storage that moves to another node if its node fails.\n\n" +
			"If something is wrong, run `keepone status`. It shows the cause and what to do. " +
			"/usr/share/doc/keepone/how-to/troubleshooting.md helps with problems.\n\n" +
			"Exit codes: 0 done, 1 failed, 2 wrong usage, 3 refused, 4 outcome unknown, 5 no quorum or no daemon.",
		Example:               "keepone status",
		DisableFlagsInUseLine: true,
		Version:               fmt.Sprintf("%s (%s)", version.Version, version.Commit),
		SilenceUsage:          true, SilenceErrors: true,
		Args: cobra.NoArgs,
		RunE: showHelp,
	}
	root.SetFlagErrorFunc(flagError)
	flags := root.PersistentFlags()
	flags.StringVar(&c.NodeFile, "node-file", config.DefaultNodePath, "`file` that contains this node's settings")
	flags.StringVar(&c.RunDir, "run-dir", "", "`directory` of keeponed's socket (default: run_dir of the node file)")
	flags.BoolVarP(&c.Yes, "yes", "y", false, "do not ask for confirmation")
	addGroup(root, groupInspect, "Inspect the cluster:",
		statusCommand(c),
		historyCommand(c),
		explainCommand(c),
		doctorCommand(c),
		whatIfCommand(c),
		vmCommand(c),
		supportBundleCommand(c),
	)
	addGroup(root, groupOperate, "Operate services and nodes:",
		serviceCommand(c),
		switchoverCommand(c),
		failoverCommand(c),
		nodeCommand(c),
		drainCommand(c),
		undrainCommand(c),
		fenceCommand(c),
		drillCommand(c),
		maintenanceCommand(c),
		rollCommand(c),
		powerCommand(c),
		muteCommand(c),
		unmuteCommand(c),
	)
	addGroup(root, groupConfigure, "Install and configure the cluster:",
		assessCommand(c),
		initCommand(c),
		joinCommand(c),
		adoptCommand(c),
		configCommand(c),
		secretCommand(c),
		volumeCommand(c),
		cephCommand(c),
		bridgeCommand(c),
		notifyCommand(c),
		webCommand(c),
		openNebulaCommand(c),
		hostCommand(c),
		pacemakerCommand(c),
		upgradeCommand(c),
		recoverCommand(c),
		resetCommand(c),
		leaveCommand(c),
	)
	root.SetHelpCommandGroupID(groupInspect)
	root.SetCompletionCommandGroupID(groupConfigure)
	addNameChecks(c, root)
	addNameCompletions(c, root)
	strictArgs(root)
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { fmt.Fprint(cmd.OutOrStdout(), helpText(cmd)) })
	return root
}

func addGroup(root *cobra.Command, id, title string, cmds ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, cmd := range cmds {
		cmd.GroupID = id
		root.AddCommand(cmd)
	}
}
