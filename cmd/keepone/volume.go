package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/debian"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/volume"
)

func volumeCommand(c *console.Console) *cobra.Command {
	return commandGroup("volume", "Create, grow, snapshot, back up and restore volumes", "keepone volume create one --size 20G --from /srv/one.tar",
		volumeCreateCommand(c), volumeGrowCommand(c), volumeClaimCommand(c), volumeSnapshotCommand(c), volumeRollbackCommand(c),
		volumeBackupCommand(c), volumeRestoreCommand(c))
}

func volumeCreateCommand(c *console.Console) *cobra.Command {
	var size, from, release string
	cmd := &cobra.Command{
		Use: "create SERVICE", Short: "Create a service's image, file system and container", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "size"},
		Long: "Without --from it installs a new Debian container, in which you can install OpenNebula. " +
			"The service must be in the cluster document. An existing image is refused, unless an earlier attempt did not complete it: then it is created again.\n\n" +
			"Ctrl-C ends the command. The creation continues, also without keeponed.",
		Example: "keepone volume create one --size 40G\nkeepone volume create one --size 20G --from /srv/one.tar",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		bytes, err := config.ParseSize(size)
		if err != nil {
			return console.WrongUsage(err)
		}
		request := volume.CreateRequest{Service: core.ServiceName(args[0]), Size: bytes}
		switch {
		case from != "" && release != "":
			return console.WrongUsage(errors.New("give --from or --debian, not both"))
		case from != "":
			if request.From, err = filepath.Abs(from); err != nil {
				return fmt.Errorf("find %s: %w", from, err)
			}
		default:
			if request.Debian, err = debianRelease(release); err != nil {
				return console.WrongUsage(err)
			}
		}
		if err := c.CallAndFollow(cmd.Context(), volume.MethodCreate, request, nil); err != nil {
			return err
		}
		c.Printf("Done: the volume of %s is created. keepone starts the service, unless it was stopped.\n", args[0])
		return nil
	}
	cmd.Flags().StringVar(&size, "size", "", "`size` of the image, such as 20G")
	cmd.Flags().StringVar(&from, "from", "", "tar `file` or directory on this node with the container's config and rootfs")
	cmd.Flags().StringVar(&release, "debian", "", "`name` of the release for a new Debian container, such as bookworm (default: that of this node)")
	return cmd
}

// debianRelease checks the release of a new container. Without one it returns that of this node.
func debianRelease(release string) (string, error) {
	if release == "" {
		text, _ := os.ReadFile("/etc/os-release")
		own, ok := debian.Release(string(text))
		if !ok {
			return "", errors.New("this node does not run a release of Debian: give --debian RELEASE, or --from with a container that you have")
		}
		return own, nil
	}
	if strings.Trim(release, "abcdefghijklmnopqrstuvwxyz") != "" {
		return "", fmt.Errorf("%q is not the code name of a Debian release, such as bookworm", release)
	}
	return release, nil
}

func volumeClaimCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use: "claim SERVICE", Short: "Cut off other clients that use a service's image", Args: cobra.ExactArgs(1),
		Long:    "Other clients are those that this cluster did not start: an `rbd map` by hand, a backup, another cluster.",
		Example: "keepone volume claim one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := confirmTurnBack(cmd.Context(), c, fmt.Sprintf("Every other client that uses the image of %s will be cut off from its Ceph pool for years. "+
			"Data that it has not written yet is lost.", args[0])); err != nil {
			return err
		}
		if err := c.CallAndFollow(cmd.Context(), volume.MethodCreate, volume.CreateRequest{Service: core.ServiceName(args[0]), Claim: true}, nil); err != nil {
			return err
		}
		c.Printf("Done: no other client uses the image of %s.\n", args[0])
		return nil
	}
	return cmd
}

func volumeGrowCommand(c *console.Console) *cobra.Command {
	var size string
	cmd := &cobra.Command{
		Use: "grow SERVICE", Short: "Make a service's volume larger while it runs", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "size"},
		Long: "It grows the Ceph image, then the file system. The service continues. If the service is stopped, its file system grows with the next start. " +
			"A volume can't become smaller.\n\n" +
			"After an interruption, repeat the command with the new size, without a +: it completes what is left. So does the next start.",
		Example: "keepone volume grow one --size 60G\nkeepone volume grow one --size +10G",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		more, isMore := strings.CutPrefix(size, "+")
		bytes, err := config.ParseSize(more)
		if err != nil {
			return console.WrongUsage(err)
		}
		var grown volume.Grown
		request := volume.GrowRequest{Service: core.ServiceName(args[0]), Size: bytes, More: isMore}
		if err := c.CallAndFollow(cmd.Context(), volume.MethodGrow, request, &grown); err != nil {
			return err
		}
		if grown.NoCache != "" {
			c.Notice("The volume of %s is used without its cache until the next start: %s", args[0], terminal.WithFullStop(grown.NoCache))
		}
		c.Printf("%s\n", grownText(args[0], grown))
		return nil
	}
	cmd.Flags().StringVar(&size, "size", "", "new `size` of the volume, such as 60G, or +10G for 10G more")
	return cmd
}

// grownText returns the last line of the command.
func grownText(service string, grown volume.Grown) string {
	size := terminal.FormatSize(grown.Size)
	switch {
	case grown.Was == grown.Size && grown.FileSystem:
		return fmt.Sprintf("The volume of %s and its file system have %s.", service, size)
	case grown.FileSystem:
		return fmt.Sprintf("Done: the volume of %s and its file system have grown from %s to %s.", service, terminal.FormatSize(grown.Was), size)
	case grown.Was == grown.Size:
		return fmt.Sprintf("The volume of %s has %s. Its file system grows with the next start if it is smaller.", service, size)
	}
	return fmt.Sprintf("Done: the volume of %s has grown from %s to %s. Its file system grows with the next start.", service, terminal.FormatSize(grown.Was), size)
}

func volumeSnapshotCommand(c *console.Console) *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use: "snapshot SERVICE", Short: "Take, list and remove snapshots of a service's volume", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "name"},
		Long: "The service continues. Its writes wait for at most 200 ms while the snapshot is taken, so that the file system is complete in it. " +
			"A snapshot is in the same Ceph pool as the volume: it does not replace a backup.",
		Example: "keepone volume snapshot one --name before-upgrade\nkeepone volume snapshot list one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if name == "" {
			name = core.TimeInName(time.Now())
		}
		var taken volume.Snapshots
		ask := volume.SnapshotRequest{Service: core.ServiceName(args[0]), Take: name}
		if err := c.CallAndFollow(cmd.Context(), volume.MethodTakeSnapshot, ask, &taken); err != nil {
			return err
		}
		waited := "nothing was writing to it"
		if taken.Frozen > 0 {
			waited = fmt.Sprintf("its writes waited for %d ms", max(1, taken.Frozen.Milliseconds()))
		}
		c.Printf("Done: snapshot %s of %s is taken, %s.\n", name, args[0], waited)
		return nil
	}
	cmd.Flags().StringVar(&name, "name", "", "`name` by which you find the snapshot again (default: the time)")
	cmd.AddCommand(volumeSnapshotListCommand(c), volumeSnapshotRemoveCommand(c))
	return cmd
}

func volumeSnapshotListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use: "list SERVICE", Short: "List the snapshots of a service's volume", Args: cobra.ExactArgs(1), Example: "keepone volume snapshot list one",
	}, func(cmd *cobra.Command, args []string) (result, error) {
		var found volume.Snapshots
		err := c.Query(cmd.Context(), volume.MethodListSnapshots, volume.SnapshotRequest{Service: core.ServiceName(args[0])}, &found)
		all := volume.NewSnapshotList(args[0], found.All)
		return result{value: all, text: func(w io.Writer, s terminal.Style) error { return volume.SnapshotsText(w, all, s) }}, err
	})
}

func volumeSnapshotRemoveCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove SERVICE NAME", Short: "Remove a snapshot that keepone took", Args: cobra.ExactArgs(2), Example: "keepone volume snapshot remove one before-upgrade",
		ValidArgsFunction: completeArguments(c, clusterNames(serviceName), ownSnapshotNames),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.CallAndFollow(cmd.Context(), volume.MethodTakeSnapshot, volume.SnapshotRequest{Service: core.ServiceName(args[0]), Remove: args[1]}, nil); err != nil {
			return err
		}
		c.Printf("Done: snapshot %s of %s is removed.\n", args[1], args[0])
		return nil
	}
	return cmd
}

func volumeRollbackCommand(c *console.Console) *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use: "rollback SERVICE", Short: "Make a service's volume as it was in a snapshot", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Long: "The service stops. Its present state is kept as a new snapshot, and the volume is rolled back. Then the service starts, also if it was stopped before. " +
			"If a node is lost meanwhile, the next one completes the rollback.",
		Example: "keepone volume rollback one --to before-upgrade",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if to == "" {
			return console.WrongUsage(errors.New("give --to with the name of a snapshot: `keepone volume snapshot list " + args[0] + "` shows them"))
		}
		if err := confirmTurnBack(cmd.Context(), c, fmt.Sprintf("%s will be restarted as it was in snapshot %s. What was changed since then will only be in a new snapshot.", args[0], to)); err != nil {
			return err
		}
		var done volume.RolledBack
		if err := c.CallAndFollow(cmd.Context(), volume.MethodRollback, volume.RollbackRequest{Service: core.ServiceName(args[0]), To: to}, &done); err != nil {
			return err
		}
		if err := console.AnswerError(done.Answer); err != nil {
			return err
		}
		c.Printf("Done: %s, as it was in snapshot %s. The state before is in snapshot %s.\n", done.Answer.Text, to, done.Saved)
		return nil
	}
	cmd.Flags().StringVar(&to, "to", "", "`name` of the snapshot")
	completeFlag(cmd, "to", complete(c, snapshotNames))
	return cmd
}

// turnedBack warns before a volume gets the state of an earlier time.
const turnedBack = "If it is a front-end of OpenNebula, it then believes that virtual machines run where they ran at that time. " +
	"Start none before `keepone opennebula reconcile` has compared that with what really runs. " +
	"If keepone can log in to OpenNebula, and its own upgrade is finalized, it disables the hosts until then."

// confirmTurnBack is confirm with that warning, which is also printed with --yes.
func confirmTurnBack(ctx context.Context, c *console.Console, what string) error {
	if c.Yes {
		c.Notice("keepone: the volume gets another state. %s", turnedBack)
	}
	return c.Confirm(ctx, what+" "+turnedBack)
}
