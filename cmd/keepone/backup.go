package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/monhost"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/cephcli"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/backup/place"
)

func volumeBackupCommand(c *console.Console) *cobra.Command {
	var ask volume.BackupRequest
	cmd := &cobra.Command{
		Use: "backup SERVICE", Short: "Back up a service's volume while the service runs", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Long: "It writes what has changed since the last backup to a directory of this node, such as a mounted share, and reads it back. " +
			"Another Ceph cluster or a restic repository can have the backups too. " +
			"Prepare a new place once with --init. Without that a share that is not mounted would fill the node's own disk.\n\n" +
			"Without --to it uses the place in [service.backup] of the cluster document, and keeps as many backups as that says.\n\n" +
			"Ctrl-C ends the command. The backup continues, also without keeponed.",
		Example: "keepone volume backup one --to /mnt/nas/keepone --init\nkeepone volume backup one --to /mnt/nas/keepone\nkeepone volume backup list --to /mnt/nas/keepone",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if ask.Place != (core.BackupPlace{}) {
			if err := completePlace(&ask.Place, "--to"); err != nil {
				return console.WrongUsage(err)
			}
		}
		if ask.FullAfter < 0 || ask.Keep < 1 {
			return console.WrongUsage(errors.New("--full-after can't be negative, and --keep must be at least 1"))
		}
		ask.Service = core.ServiceName(args[0])
		var done volume.BackupDone
		if err := c.CallAndFollow(cmd.Context(), volume.MethodBackup, ask, &done); err != nil {
			return err
		}
		kind := "the changes since the last backup"
		if done.Full {
			kind = "a full backup"
		}
		c.Printf("Done: %s has %s of %s, %s. It was read back.\n", done.File, kind, args[0], terminal.Size(done.Bytes))
		return nil
	}
	placeFlags(cmd, &ask.Place, "to")
	cmd.Flags().BoolVar(&ask.Prepare, "init", false, "prepare a new directory, image or repository")
	cmd.Flags().BoolVar(&ask.Full, "full", false, "back up the whole volume")
	cmd.Flags().IntVar(&ask.FullAfter, "full-after", backup.DefaultPolicy.FullAfter, "`count` of incremental backups between two full ones")
	cmd.Flags().IntVar(&ask.Keep, "keep", backup.DefaultPolicy.Keep, "`count` of full backups to keep, each with the incremental ones after it")
	cmd.AddCommand(volumeBackupListCommand(c))
	return cmd
}

// placeFlags adds the options that name a place for backups.
func placeFlags(cmd *cobra.Command, place *core.BackupPlace, option string) {
	cmd.Flags().StringVar(&place.To, option, "", "`directory` of this node, or rbd:POOL/IMAGE or restic:REPOSITORY")
	cmd.Flags().StringVar(&place.PasswordFile, "password-file", "", "`file` with the password of the restic repository")
	cmd.Flags().StringVar(&place.CephConf, "ceph-conf", "", "configuration `file` of another Ceph cluster that has the image")
	cmd.Flags().StringVar(&place.CephUser, "ceph-user", "", "`name` of Ceph's user there, without client.")
}

// completePlace replaces relative paths, and checks the place.
func completePlace(place *core.BackupPlace, option string) error {
	if place.To == "" {
		return fmt.Errorf("%s is missing: name a directory, rbd:POOL/IMAGE or restic:REPOSITORY", option)
	}
	_, isImage := place.Image()
	_, isRestic := place.Repository()
	if isRestic {
		place.Environment = storeKeys(os.Environ())
	}
	paths := []*string{&place.PasswordFile, &place.CephConf}
	if !isImage && !isRestic {
		paths = append(paths, &place.To)
	}
	for _, path := range paths {
		if *path == "" {
			continue
		}
		full, err := filepath.Abs(*path)
		if err != nil {
			return err
		}
		*path = full
	}
	return place.Check()
}

func volumeBackupListCommand(c *console.Console) *cobra.Command {
	var from core.BackupPlace
	cmd := reportCommand(c, &cobra.Command{
		Use: "list", Short: "List the backups in a directory or another place", Args: cobra.NoArgs,
		Annotations: map[string]string{likelyFlag: "to"},
		Long:        "It reads only that place, and works on any machine. The exit code is 1 if a backup can't be used.",
		Example:     "keepone volume backup list --to /mnt/nas/keepone",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		if err := completePlace(&from, "--to"); err != nil {
			return result{}, console.WrongUsage(err)
		}
		node, _ := c.NodeSettingsOrDefaults()
		store, err := place.Open(cmd.Context(), from, cephcli.Client{
			Conf: node.Ceph.Conf, Keyring: node.Ceph.Keyring, User: node.Ceph.User, MonitorsFile: filepath.Join(node.DataDir, monhost.File),
		})
		var lists []backup.List
		if err == nil {
			lists, err = store.All(cmd.Context())
		}
		if err != nil {
			return result{}, errors.New(place.Explain(from, err))
		}
		found := volume.NewBackupList(lists)
		return result{
			value: found, problems: found.Bad > 0,
			text: func(w io.Writer, s terminal.Style) error { return volume.BackupsText(w, found, s) },
		}, nil
	})
	placeFlags(cmd, &from, "to")
	return cmd
}

func volumeRestoreCommand(c *console.Console) *cobra.Command {
	var from core.BackupPlace
	var at string
	cmd := &cobra.Command{
		Use: "restore SERVICE", Short: "Create a service's volume from a backup", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "from"},
		Long: "It creates the image, also in a new cluster whose document has the service. An existing image is refused: " +
			"rename it with `rbd rename` first. No node starts the service before all is restored.\n\n" +
			"Without --from it uses the place in [service.backup] of the cluster document.\n\n" +
			"Ctrl-C ends the command. The restore continues, also without keeponed.",
		Example: "keepone volume restore one --from /mnt/nas/keepone\nkeepone volume restore one --from /mnt/nas/keepone --at '2026-01-31 14:00'",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ask := volume.CreateRequest{Service: core.ServiceName(args[0]), Restore: &from}
		var err error
		if from != (core.BackupPlace{}) {
			err = completePlace(&from, "--from")
		}
		if err == nil {
			ask.At, err = parseMoment(at)
		}
		if err != nil {
			return console.WrongUsage(err)
		}
		c.Notice("keepone: %s", turnedBack)
		if err := c.CallAndFollow(cmd.Context(), volume.MethodCreate, ask, nil); err != nil {
			return err
		}
		c.Printf("Done: the volume of %s is restored. keepone starts the service, unless it was stopped.\n", args[0])
		return nil
	}
	placeFlags(cmd, &from, "from")
	cmd.Flags().StringVar(&at, "at", "", "restore the newest backup that was made before this local `time`, such as 2026-01-31 or '2026-01-31 14:00'")
	return cmd
}

// parseMoment returns a local time. A day alone stands for its end. An empty text stands for the
// zero time.
func parseMoment(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if day, err := time.ParseInLocation(time.DateOnly, text, time.Local); err == nil {
		return day.AddDate(0, 0, 1).Add(-time.Second), nil
	}
	for _, layout := range []string{"2006-01-02 15:04", time.DateTime, time.RFC3339} {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time such as 2026-01-31 or '2026-01-31 14:00'", text)
}

// storeVariables begin the names of the variables with which restic logs in to a store.
var storeVariables = []string{"AWS_", "AZURE_", "B2_", "GOOGLE_", "OS_", "RCLONE_", "RESTIC_REST_", "ST_", "SWIFT_"}

// storeKeys returns the variables of the operator's shell that restic needs. keeponed runs restic,
// and does not have them.
func storeKeys(environ []string) string {
	var lines []string
	for _, variable := range environ {
		named := slices.ContainsFunc(storeVariables, func(begin string) bool { return strings.HasPrefix(variable, begin) })
		if named && !strings.Contains(variable, "\n") {
			lines = append(lines, variable)
		}
	}
	return strings.Join(lines, "\n")
}
