package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/backup/place"
)

func volumeBackupCommand(c *console.Console) *cobra.Command {
	var request volume.BackupRequest
	var keyFile string
	cmd := &cobra.Command{
		Use:   "backup SERVICE",
		Short: "Back up a service's volume while the service runs",
		Long: "Writes the changes since the last backup, and verifies them by reading them back. The destination is a directory on " +
			"this node, such as a mounted share, an image in another Ceph cluster, or a restic repository.\n\n" +
			"Prepare a new destination once with --init. This ensures that backups never fill the node's own disk because a share " +
			"is not mounted. A new directory is encrypted, and --init shows its key or saves it in --key-file.\n\n" +
			"A destination belongs to the cluster and the volume of its newest backup. A rebuilt cluster takes it over with --claim.\n\n" +
			"The default for --to is the destination in [service.backup] of the cluster document. For that destination, the defaults of " +
			"--keep and --full-after come from there too.\n\n" +
			"Ctrl-C only stops the output. The backup continues, even if keeponed stops.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone volume backup one --to /mnt/nas/keepone --init\nkeepone volume backup one --to /mnt/nas/keepone\nkeepone volume backup list --to /mnt/nas/keepone",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if request.Place != (core.BackupPlace{}) || keyFile != "" {
			if err := completePlace(&request.Place, "--to"); err != nil {
				return console.WrongUsage(err)
			}
		}
		if request.FullAfter < 0 || request.Keep < 1 {
			return console.WrongUsage(errors.New("--full-after can't be negative, and --keep must be at least 1"))
		}
		request.Service = core.ServiceName(args[0])
		request.HasFullAfter = cmd.Flags().Changed("full-after")
		request.HasKeep = cmd.Flags().Changed("keep")
		if err := supplyKey(cmd.Context(), c, &request, keyFile); err != nil {
			return err
		}
		var done volume.BackupDone
		if err := c.CallAndFollow(cmd.Context(), volume.MethodBackup, request, &done); err != nil {
			return err
		}
		kind := "the changes since the last backup"
		if done.Full {
			kind = "a full backup"
		}
		c.Printf("Done: %s contains %s of %s, %s. It was read back and verified.\n", done.File, kind, args[0], terminal.Size(done.Bytes))
		if done.Plain {
			c.Notice("keepone: the directory is not encrypted. `keepone volume backup encrypt` converts it")
		}
		return nil
	}
	destinationFlags(cmd, &request.Place, "to")
	cmd.Flags().StringVar(&keyFile, "key-file", "", "`file` with the key of the directory, which the cluster then keeps. With --init, a missing file receives the key")
	cmd.Flags().BoolVar(&request.Claim, "claim", false, "take over a destination that has the backups of another cluster or volume")
	cmd.Flags().BoolVar(&request.Verify, "verify", false, "first read all earlier backups again")
	cmd.Flags().BoolVar(&request.Prepare, "init", false, "prepare a new directory, image or repository")
	cmd.Flags().BoolVar(&request.Full, "full", false, "create a full backup instead of an incremental one")
	cmd.Flags().IntVar(&request.FullAfter, "full-after", backup.DefaultPolicy.FullAfter, "`number` of incremental backups between two full ones")
	cmd.Flags().IntVar(&request.Keep, "keep", backup.DefaultPolicy.Keep, "`number` of full backups to keep, each with its incremental backups")
	cmd.AddCommand(volumeBackupListCommand(c), volumeBackupDocumentCommand(c), volumeBackupKeyCommand(c), volumeBackupEncryptCommand(c))
	return cmd
}

// supplyKey prepares a new directory, whose key the operator gets before the first backup, or adds the key file to the request.
func supplyKey(ctx context.Context, c *console.Console, request *volume.BackupRequest, keyFile string) (err error) {
	switch {
	case request.Prepare && request.Place.To == "":
		spec, err := c.DocumentOrPresent(ctx, "")
		if err != nil {
			return err
		}
		if svc := spec.Service(request.Service); svc != nil && svc.Backup.Place.IsDirectory() {
			return prepareDestination(ctx, c, request.Service, svc.Backup.Place, "")
		}
	case request.Prepare && request.Place.IsDirectory():
		return prepareDestination(ctx, c, request.Service, request.Place, keyFile)
	case keyFile != "":
		request.Place.Key, err = readKeyFile(keyFile)
		if err != nil {
			return console.WrongUsage(err)
		}
	}
	return nil
}

// placeFlags adds the options with which a command reads backups.
func placeFlags(cmd *cobra.Command, place *core.BackupPlace, option string) {
	destinationFlags(cmd, place, option)
	cmd.Flags().Var(keyFileFlag{place}, "key-file", "`file` with the key of the directory, if this cluster does not have it")
}

// destinationFlags adds the options that specify where backups are stored.
func destinationFlags(cmd *cobra.Command, place *core.BackupPlace, option string) {
	cmd.Flags().StringVar(&place.To, option, "", "`directory` on this node, or rbd:POOL/IMAGE or restic:REPOSITORY")
	cmd.Flags().StringVar(&place.PasswordFile, "password-file", "", "`file` with the password of the restic repository")
	cmd.Flags().StringVar(&place.CephConf, "ceph-conf", "", "configuration `file` of the Ceph cluster that stores the backups, if it is another one")
	cmd.Flags().StringVar(&place.CephUser, "ceph-user", "", "`name` of the user in that Ceph cluster, without the prefix \"client.\"")
}

// completePlace makes relative paths absolute, and validates the destination.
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
		Use:   "list",
		Short: "List the backups at a destination",
		Long: "Reads only the destination, so it works on any machine, even without a cluster. The exit code is 1 if a backup is " +
			"unusable.",
		Args:        cobra.NoArgs,
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone volume backup list --to /mnt/nas/keepone",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		lists, err := readBackups(cmd.Context(), c, from)
		if errors.Is(err, backup.ErrNoKey) {
			c.Notice("keepone: without --key-file, this list does not show whether the backups are authentic")
			lists, err = browseBackups(cmd.Context(), from.To)
		}
		if err != nil {
			return result{}, err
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

// readBackups returns the backups of each service at the destination of --to. It needs no cluster, but uses the key of one.
func readBackups(ctx context.Context, c *console.Console, from core.BackupPlace) ([]backup.List, error) {
	if err := completePlace(&from, "--to"); err != nil {
		return nil, console.WrongUsage(err)
	}
	if from.IsDirectory() && from.Key == "" {
		if key, err := queryKey(ctx, c, volume.KeyRequest{To: from.To}); err == nil && key.InUse {
			from.Key = key.Key
		}
	}
	node, _ := c.NodeSettingsOrDefaults()
	store, err := place.Open(ctx, from, cephcli.Client{
		Conf: node.Ceph.Conf, Keyring: node.Ceph.Keyring, User: node.Ceph.User, MonitorsFile: filepath.Join(node.DataDir, cephconf.MonitorsFile),
	})
	var lists []backup.List
	if err == nil {
		lists, err = store.All(ctx)
	}
	if err != nil {
		return nil, placeError{from, err}
	}
	return lists, nil
}

// browseBackups is readBackups for an encrypted directory without its key.
func browseBackups(ctx context.Context, path string) ([]backup.List, error) {
	dir, err := backup.Browse(path)
	if err != nil {
		return nil, err
	}
	return dir.All(ctx)
}

// placeError is an error of a destination, with advice for the operator as its text.
type placeError struct {
	place core.BackupPlace
	err   error
}

func (e placeError) Error() string { return place.Explain(e.place, e.err) }

// Is reports whether the key is missing. Other causes stay hidden, because they must not determine the exit code.
func (e placeError) Is(target error) bool {
	return target == backup.ErrNoKey && errors.Is(e.err, target)
}

func volumeBackupDocumentCommand(c *console.Console) *cobra.Command {
	var from core.BackupPlace
	cmd := &cobra.Command{
		Use:   "document",
		Short: "Print the cluster document from the newest backup",
		Long: "Reads only the destination, so it works without a cluster. The document contains \"sealed:hidden\" in place of each password, " +
			"and lacks comments and the arguments of probes. Enter the hidden values again, and pass the file to `keepone init --config`.",
		Args:        cobra.NoArgs,
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone volume backup document --to /mnt/nas/keepone > cluster.toml",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		lists, err := readBackups(cmd.Context(), c, from)
		if err != nil {
			return err
		}
		var all []backup.Backup // the last one of each service, by number, because a clock may have been wrong
		for _, list := range lists {
			list = slices.DeleteFunc(list, func(b backup.Backup) bool { return b.Document == "" })
			if len(list) > 0 {
				all = append(all, list[len(list)-1])
			}
		}
		if len(all) == 0 {
			return errors.New("no backup there contains a cluster document. Backups of keepone 0.4.4 and earlier have none")
		}
		newest := slices.MaxFunc(all, func(a, b backup.Backup) int { return a.Time.Compare(b.Time) })
		fmt.Fprintln(c.Out, strings.TrimRight(newest.Document, "\n"))
		c.Notice("This is the document of %s, from backup %d of %s. Enter its passwords and the arguments of its probes again.", terminal.WallTime(newest.Time), newest.Number, newest.Service)
		return nil
	}
	placeFlags(cmd, &from, "to")
	return cmd
}

func volumeRestoreCommand(c *console.Console) *cobra.Command {
	var from core.BackupPlace
	var at string
	cmd := &cobra.Command{
		Use:   "restore SERVICE",
		Short: "Create a service's volume from a backup",
		Long: "Creates the service's image from a backup. This also works in a new cluster whose document contains the service. No " +
			"node starts the service before the restore is complete. The command is refused if the image exists: rename it with " +
			"`rbd rename` first.\n\n" +
			"The default for --from is the destination in [service.backup] of the cluster document.\n\n" +
			"OpenNebula's database returns to the time of the backup. Run `keepone opennebula reconcile` before you start a VM.\n\n" +
			"Ctrl-C only stops the output. The restore continues, even if keeponed stops.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "from"},
		Example:     "keepone volume restore one --from /mnt/nas/keepone\nkeepone volume restore one --from /mnt/nas/keepone --at '2026-01-31 14:00'",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request := volume.CreateRequest{Service: core.ServiceName(args[0]), Restore: &from}
		var err error
		if from != (core.BackupPlace{}) {
			err = completePlace(&from, "--from")
		}
		if err == nil {
			request.At, err = parseLocalTime(at)
		}
		if err != nil {
			return console.WrongUsage(err)
		}
		c.Notice("keepone: %s", staleStateWarning)
		if err := c.CallAndFollow(cmd.Context(), volume.MethodCreate, request, nil); err != nil {
			return err
		}
		c.AwaitCandidate(cmd.Context(), request.Service)
		c.Printf("Done: the volume of %s is restored. keepone starts the service, unless it was stopped.\n", args[0])
		return nil
	}
	placeFlags(cmd, &from, "from")
	cmd.Flags().StringVar(&at, "at", "", "restore the newest backup that was made before this local `time`, such as 2026-01-31 or '2026-01-31 14:00'")
	return cmd
}

// parseLocalTime parses a time in the local zone. A date without a time means the end of that day.
// It returns the zero time for an empty string.
func parseLocalTime(text string) (time.Time, error) {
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

// storeVariables are the prefixes of the environment variables that hold restic's credentials.
var storeVariables = []string{"AWS_", "AZURE_", "B2_", "GOOGLE_", "OS_", "RCLONE_", "RESTIC_REST_", "ST_", "SWIFT_"}

// storeKeys returns the variables of the operator's shell that restic needs. They are sent along
// because keeponed runs restic in its own environment.
func storeKeys(environ []string) string {
	var lines []string
	for _, variable := range environ {
		needed := slices.ContainsFunc(storeVariables, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
		if needed && !strings.Contains(variable, "\n") {
			lines = append(lines, variable)
		}
	}
	return strings.Join(lines, "\n")
}
