package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/install"
)

// daemonCommandTimeout allows for replaying a log and writing one snapshot on a slow disk.
const daemonCommandTimeout = 2 * time.Minute

func recoverCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "recover",
		Short: "Continue with this node after permanently losing most nodes",
		Long: "Makes this node the only voter of its cluster. Use it only if a majority of the nodes is destroyed, so that the quorum " +
			"can't return.\n\n" +
			"Stop keeponed on all remaining nodes first. Run the command on the node with the newest event, because anything that " +
			"only the lost nodes knew is lost.\n\n" +
			"The lost nodes must never start keepone with their old data again, or there will be two clusters.\n\n" +
			"The services, the history and the cluster document are kept. If a lost node ran a service, that node must be fenced or " +
			"confirmed to be off before the service starts again.\n\n" +
			"/usr/share/doc/keepone/how-to/recover.md describes each step, under \"Quorum lost permanently\".",
		Example: "systemctl stop keeponed\nkeepone recover",
		RunE:    func(cmd *cobra.Command, _ []string) error { return recoverCluster(cmd.Context(), c) },
	}
}

// recoverCluster lets keeponed's binary do the work, because this program does not link Raft.
func recoverCluster(ctx context.Context, c *console.Console) error {
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	if daemonRuns(ctx, c) {
		return fmt.Errorf("%w: keeponed is running on this node. If `keepone status` shows a quorum, there is nothing to recover. "+
			"If a majority of the nodes is destroyed, run `systemctl stop keeponed` and repeat the command", console.ErrRefused)
	}
	if _, err := os.Stat(filepath.Join(node.DataDir, "raft", "raft.db")); err != nil {
		return fmt.Errorf("%w: this node has no log of a cluster: %w", console.ErrRefused, err)
	}
	name := string(node.Name)
	if name == "" {
		name = "this node"
	}
	if err := c.Confirm(ctx, fmt.Sprintf("The cluster will continue with %s alone. First make sure that a majority of the nodes is destroyed, "+
		"that keeponed is stopped on the remaining ones, and that no destroyed node will ever start with its old data. "+
		"Otherwise there are two clusters.", name)); err != nil {
		return err
	}
	if err := runDaemonCommand(ctx, c, "recover"); err != nil {
		return fmt.Errorf("%w; nothing has started yet, and the command can be repeated", err)
	}
	c.Printf(`Done. Next steps:
  1. systemctl start keeponed       here. This node leads within seconds
  2. systemctl start keeponed       on each remaining node. It follows this one
  3. keepone fence confirm NODE     for each lost node, once you are sure that
                                    it is off. Its services and VMs then restart
  4. keepone node remove NODE       for each lost node, when keepone status
                                    shows that nothing waits for it
  5. keepone node add NODE          for new nodes, until there are three again
`)
	return nil
}

// daemonRuns reports whether keeponed runs. One that does not respond in time counts as running.
func daemonRuns(ctx context.Context, c *console.Console) bool {
	var ignored json.RawMessage
	return !errors.Is(c.Query(ctx, api.MethodSnapshot, struct{}{}, &ignored), rpc.ErrNoDaemon)
}

// runDaemonCommand runs keeponed's binary on the data of the stopped daemon.
func runDaemonCommand(ctx context.Context, c *console.Console, command string) error {
	ctx, cancel := context.WithTimeout(ctx, daemonCommandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, console.DaemonBinary(), "--node-file", c.NodeFile, command)
	cmd.Stdout, cmd.Stderr = c.Out, c.Err
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: keeponed %s: %w", console.ErrFailed, command, err)
	}
	return nil
}

func resetCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "reset",
		Short: "Delete this node's cluster data, so that it can join again",
		Long: "Removes this node's identity and its copy of the cluster's log. Volumes and the node file are kept, and the other " +
			"members still list the node.\n\n" +
			"The command is refused while keeponed, keepone-guard or any part of a service runs on this node.",
		Example: "systemctl stop keeponed keepone-guard\nkeepone reset",
		RunE:    func(cmd *cobra.Command, _ []string) error { return reset(cmd.Context(), c) },
	}
}

func reset(ctx context.Context, c *console.Console) error {
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(node.DataDir, name))
		return !errors.Is(err, os.ErrNotExist)
	}
	if !slices.ContainsFunc([]string{"pki", "raft", config.FirstDocumentFile}, exists) {
		c.Printf("Done: %s contains no cluster data.\n", node.DataDir)
		return nil
	}
	// A guard that still sends heartbeats would make the cluster refuse the next join.
	if _, err := queryGuard(ctx, node.RunDir); err == nil || daemonRuns(ctx, c) {
		return fmt.Errorf("%w: keepone is running on this node. If it runs a service, first run `keepone drain %s`. Then run "+
			"`systemctl stop keeponed keepone-guard` and repeat the command", console.ErrRefused, node.Name)
	}
	if err := c.Confirm(ctx, fmt.Sprintf("%s will leave its cluster: its identity and its copy of the cluster's log are removed. If no other member has "+
		"the log, the cluster is lost.", node.Name)); err != nil {
		return err
	}
	if err := runDaemonCommand(ctx, c, "reset"); err != nil {
		return err
	}
	c.Printf(`Done: %[1]s is not in a cluster. To join one:
  1. keepone node add %[1]s              on a member. It prints a token
  2. keepone join --server ADDRESS       here, with the address of a member
  3. `+install.StartCommand+`
`, node.Name)
	return nil
}
