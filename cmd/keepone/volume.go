package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/debian"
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
		Use:   "create SERVICE",
		Short: "Create a service's image, file system and container",
		Long: "Add the service to the cluster document first. Without --from, the command installs a new Debian container, in which " +
			"you can then install OpenNebula.\n\n" +
			"The command is refused if the image exists, unless an earlier attempt left it incomplete. Such an image is created " +
			"again.\n\n" +
			"Ctrl-C only stops the output. The creation continues, even if keeponed stops.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "size"},
		Example:     "keepone volume create one --size 40G\nkeepone volume create one --size 20G --from /srv/one.tar",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		bytes, err := config.ParseSize(size)
		if err != nil {
			return console.WrongUsage(err)
		}
		request := volume.CreateRequest{Service: core.ServiceName(args[0]), Size: bytes}
		switch {
		case from != "" && release != "":
			return console.WrongUsage(errors.New("--from and --debian can't be combined"))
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
	cmd.Flags().StringVar(&release, "debian", "", "`name` of the release for a new Debian container, such as trixie (default: this node's release on Debian 12 and 13, otherwise bookworm)")
	return cmd
}

// debianRelease checks the release of a new container. It returns the default for this node if none is given.
func debianRelease(release string) (string, error) {
	if release == "" {
		text, _ := os.ReadFile("/etc/os-release") // without it the node is not known to run Debian
		return debian.DefaultRelease(string(text)), nil
	}
	if strings.Trim(release, "abcdefghijklmnopqrstuvwxyz") != "" {
		return "", fmt.Errorf("%q is not the code name of a Debian release, such as bookworm", release)
	}
	return release, nil
}

func volumeClaimCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "claim SERVICE",
		Short: "Cut off foreign clients that use a service's image",
		Long: "Foreign clients are those that this cluster did not start, such as a manual `rbd map`, a backup tool or another " +
			"cluster. They lose access to the Ceph pool, and any data that they have not written yet. Use the command if such a " +
			"client blocks the start of the service and you can't stop it.",
		Args:    cobra.ExactArgs(1),
		Example: "keepone volume claim one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := confirmStaleState(cmd.Context(), c, fmt.Sprintf("Every other client that uses the image of %s will be cut off from its Ceph pool for years. "+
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
		Use:   "grow SERVICE",
		Short: "Enlarge a service's volume while the service runs",
		Long: "Enlarges the Ceph image and then the file system, without interrupting the service. If the service is stopped, the " +
			"file system grows at its next start. A volume can't shrink.\n\n" +
			"After an interruption, repeat the command with the absolute size, without a +. The next start of the service also " +
			"completes it.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "size"},
		Example:     "keepone volume grow one --size 60G\nkeepone volume grow one --size +10G",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		amount, isRelative := strings.CutPrefix(size, "+")
		bytes, err := config.ParseSize(amount)
		if err != nil {
			return console.WrongUsage(err)
		}
		var grown volume.Grown
		request := volume.GrowRequest{Service: core.ServiceName(args[0]), Size: bytes, More: isRelative}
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

// grownText returns the last line of the output of `volume grow`.
func grownText(service string, grown volume.Grown) string {
	size := terminal.Size(grown.Size)
	switch {
	case grown.Was == grown.Size && grown.FileSystem:
		return fmt.Sprintf("The volume of %s and its file system are %s.", service, size)
	case grown.FileSystem:
		return fmt.Sprintf("Done: the volume of %s and its file system have grown from %s to %s.", service, terminal.Size(grown.Was), size)
	case grown.Was == grown.Size:
		return fmt.Sprintf("The volume of %s is %s. Its file system grows with the next start if it is smaller.", service, size)
	}
	return fmt.Sprintf("Done: the volume of %s has grown from %s to %s. Its file system grows with the next start.", service, terminal.Size(grown.Was), size)
}

func volumeSnapshotCommand(c *console.Console) *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use:   "snapshot SERVICE",
		Short: "Take, list and remove snapshots of a service's volume",
		Long: "Takes a snapshot while the service runs. Its writes pause for at most 200 ms, so that the file system in the snapshot " +
			"is consistent. `keepone volume rollback` returns to a snapshot.\n\n" +
			"A snapshot is stored in the same pool as the volume, so it does not replace a backup.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "name"},
		Example:     "keepone volume snapshot one --name before-upgrade\nkeepone volume snapshot list one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if name == "" {
			name = core.TimeInName(time.Now())
		}
		var taken volume.Snapshots
		request := volume.SnapshotRequest{Service: core.ServiceName(args[0]), Take: name}
		if err := c.CallAndFollow(cmd.Context(), volume.MethodTakeSnapshot, request, &taken); err != nil {
			return err
		}
		waited := "nothing was writing to it"
		if taken.Frozen > 0 {
			waited = fmt.Sprintf("writes were paused for %d ms", max(1, taken.Frozen.Milliseconds()))
		}
		c.Printf("Done: snapshot %s of %s is taken, %s.\n", name, args[0], waited)
		return nil
	}
	cmd.Flags().StringVar(&name, "name", "", "`name` of the snapshot (default: the current time)")
	cmd.AddCommand(volumeSnapshotListCommand(c), volumeSnapshotRemoveCommand(c))
	return cmd
}

func volumeSnapshotListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use:     "list SERVICE",
		Short:   "List the snapshots of a service's volume",
		Args:    cobra.ExactArgs(1),
		Example: "keepone volume snapshot list one",
	}, func(cmd *cobra.Command, args []string) (result, error) {
		var found volume.Snapshots
		err := c.Query(cmd.Context(), volume.MethodListSnapshots, volume.SnapshotRequest{Service: core.ServiceName(args[0])}, &found)
		all := volume.NewSnapshotList(args[0], found.All)
		return result{value: all, text: func(w io.Writer, s terminal.Style) error { return volume.SnapshotsText(w, all, s) }}, err
	})
}

func volumeSnapshotRemoveCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "remove SERVICE NAME",
		Short:             "Remove a snapshot that keepone has taken",
		Args:              cobra.ExactArgs(2),
		Example:           "keepone volume snapshot remove one before-upgrade",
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
