package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/debian"
	"github.com/keepone-ha/keepone/pkg/op"
)

func (c *cli) volumeCommand() *cobra.Command {
	return commandGroup("volume", "Create, grow, snapshot, back up and restore volumes", "keepone volume create one --size 20G --from /srv/one.tar",
		c.volumeCreateCommand(), c.volumeGrowCommand(), c.volumeClaimCommand(), c.volumeSnapshotCommand(), c.volumeRollbackCommand(),
		c.volumeBackupCommand(), c.volumeRestoreCommand())
}

func (c *cli) volumeCreateCommand() *cobra.Command {
	var size, from, release string
	cmd := &cobra.Command{
		Use: "create SERVICE", Short: "Create a service's image, file system and container", Args: cobra.ExactArgs(1),
		Long: "Without --from it installs a new Debian container, in which you can install OpenNebula. " +
			"The service must be in the cluster document. An existing image is refused, unless an earlier attempt did not complete it: then it is created again.\n\n" +
			"Ctrl-C ends the command. The creation continues, also without keeponed.",
		Example: "keepone volume create one --size 40G\nkeepone volume create one --size 20G --from /srv/one.tar",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		bytes, err := config.ParseSize(size)
		if err != nil {
			return usageError(cmd, err)
		}
		request := op.Volume{Service: core.ServiceName(args[0]), Size: bytes}
		switch {
		case from != "" && release != "":
			return usageError(cmd, errors.New("give --from or --debian, not both"))
		case from != "":
			if request.From, err = filepath.Abs(from); err != nil {
				return fmt.Errorf("find %s: %w", from, err)
			}
		default:
			if request.Debian, err = debianRelease(release); err != nil {
				return usageError(cmd, err)
			}
		}
		if err := c.callAndFollow(cmd.Context(), op.MethodVolume, request, nil); err != nil {
			return err
		}
		c.printf("Done: the volume of %s is created. keepone starts the service, unless it was stopped.\n", args[0])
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

func (c *cli) volumeClaimCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "claim SERVICE", Short: "Cut off other clients that use a service's image", Args: cobra.ExactArgs(1),
		Long:    "Other clients are those that this cluster did not start: an `rbd map` by hand, a backup, another cluster.",
		Example: "keepone volume claim one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.confirmTurnBack(cmd.Context(), fmt.Sprintf("Every other client that uses the image of %s will be cut off from its Ceph pool for years. "+
			"Data that it has not written yet is lost.", args[0])); err != nil {
			return err
		}
		if err := c.callAndFollow(cmd.Context(), op.MethodVolume, op.Volume{Service: core.ServiceName(args[0]), Claim: true}, nil); err != nil {
			return err
		}
		c.printf("Done: no other client uses the image of %s.\n", args[0])
		return nil
	}
	return cmd
}
