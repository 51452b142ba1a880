package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// keyFileFlag is the option --key-file. It reads the file into a place.
type keyFileFlag struct{ place *core.BackupPlace }

func (keyFileFlag) String() string { return "" }
func (keyFileFlag) Type() string   { return "string" }

// Set implements pflag.Value.
func (f keyFileFlag) Set(path string) (err error) {
	f.place.Key, err = readKeyFile(path)
	return err
}

// readKeyFile returns the keys in a file, one per line.
func readKeyFile(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := config.ReadText(path, file)
	if err != nil {
		return "", err
	}
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, strings.TrimSpace(line)) // a copy from a password manager may have spaces around it
	}
	keys, err := backup.ParseKeys(strings.Join(lines, "\n"))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	return strings.Join(keys, "\n"), nil
}

// readKeyFileIfAny is readKeyFile for a file that receives the key if it is missing. path may be empty.
func readKeyFileIfAny(path string, place core.BackupPlace) (string, error) {
	if path == "" {
		return "", nil
	}
	if !place.IsDirectory() {
		return "", errors.New("only a directory takes a key file")
	}
	full, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	if strings.HasPrefix(full, filepath.Clean(place.To)+"/") {
		return "", fmt.Errorf("the key must not be stored with the backups: choose a file outside %s", place.To)
	}
	key, err := readKeyFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return key, err
}

// prepareDestination prepares a destination for the backups of a service, and hands the key of a directory to the
// operator. It needs no volume, and can be repeated. keyFile supplies the key if it exists, and receives it otherwise.
func prepareDestination(ctx context.Context, c *console.Console, service core.ServiceName, place core.BackupPlace, keyFile string) error {
	return prepareAndHandOver(ctx, c, volume.PrepareRequest{Service: service, Place: place}, keyFile)
}

func prepareAndHandOver(ctx context.Context, c *console.Console, request volume.PrepareRequest, keyFile string) (err error) {
	request.Place.Key, err = readKeyFileIfAny(keyFile, request.Place)
	if err != nil {
		return console.WrongUsage(err)
	}
	var prepared volume.Prepared
	if err := c.CallAndFollow(ctx, volume.MethodPrepareBackups, request, &prepared); err != nil || prepared.Key == "" {
		return err
	}
	to := request.Place.To
	key, err := queryKey(ctx, c, volume.KeyRequest{To: to})
	switch {
	case err != nil:
		return err
	case keyFile != "" && request.Place.Key == "":
		return writeKeyFile(ctx, c, to, key.Key, keyFile)
	case key.IsSaved:
		return nil
	case keyFile != "":
		return confirmKey(ctx, c, to, request.Place.Key)
	case c.IsTerminal() && !c.Yes:
		return showKey(ctx, c, to, key.Key)
	}
	c.Notice("keepone: only the cluster has the key of these backups. The status has a problem until you save it: "+
		"`keepone volume backup key --to %s --key-file FILE`", to)
	return nil
}

func queryKey(ctx context.Context, c *console.Console, request volume.KeyRequest) (volume.BackupKey, error) {
	var key volume.BackupKey
	err := c.Query(ctx, volume.MethodBackupKey, request, &key)
	return key, err
}

// confirmKey tells the cluster that the operator has a copy of the key.
func confirmKey(ctx context.Context, c *console.Console, to, saved string) error {
	return c.CallAndFollow(ctx, volume.MethodBackupKey, volume.KeyRequest{To: to, Saved: saved}, nil)
}

func writeKeyFile(ctx context.Context, c *console.Console, to, key, path string) error {
	text := fmt.Sprintf("# The key of keepone's backups in %q\n%s\n", to, key)
	if err := atomicfile.Write(path, []byte(text), 0o600); err != nil {
		return fmt.Errorf("save the key: %w. Repeat that with `keepone volume backup key --to %s --key-file FILE`", err, to)
	}
	c.Notice("%s contains the key of the backups. Keep a copy outside the cluster: without it, they are lost together with the cluster.", path)
	return confirmKey(ctx, c, to, key)
}

// showKey prints the key, and asks for its end as a sign that the operator has saved it.
func showKey(ctx context.Context, c *console.Console, to, key string) error {
	const asked, attempts = 6, 3
	c.Notice("This is the key of the backups in %s. Save it outside the cluster, for example in a password manager. "+
		"Without it, they are lost together with the cluster.", to)
	c.Show("\n%s\n\n", key)
	for range attempts {
		answer, err := c.ReadLine(ctx, fmt.Sprintf("Type the last %d characters of your copy:", asked))
		if err != nil {
			return err
		}
		if len(answer) >= asked && strings.HasSuffix(key, strings.ToUpper(answer)) {
			return confirmKey(ctx, c, to, key)
		}
	}
	return fmt.Errorf("%w: the key does not count as saved. `keepone volume backup key --to %s` shows it again", console.ErrNotConfirmed, to)
}

const keyFileUsage = "`file` with the key of the directory. If it is missing, the key is saved there"

func volumeBackupKeyCommand(c *console.Console) *cobra.Command {
	var place core.BackupPlace
	var keyFile string
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Save the key of an encrypted directory",
		Long: "A new cluster needs this key to restore the backups. Without --key-file, the command shows it on the terminal. If the " +
			"file exists, the command checks that it contains the key.",
		Args:        cobra.NoArgs,
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone volume backup key --to /mnt/nas/keepone --key-file backup.key",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx := cmd.Context()
		if err := completePlace(&place, "--to"); err != nil {
			return console.WrongUsage(err)
		}
		saved, err := readKeyFileIfAny(keyFile, place)
		if err != nil {
			return console.WrongUsage(err)
		}
		key, err := queryKey(ctx, c, volume.KeyRequest{To: place.To})
		switch {
		case err != nil:
		case !key.InUse:
			err = fmt.Errorf("%w: the cluster has no key for %s. If --init or `keepone volume backup encrypt` was interrupted, repeat it", console.ErrRefused, place)
		case saved != "":
			err = confirmKey(ctx, c, place.To, saved)
		case keyFile != "":
			err = writeKeyFile(ctx, c, place.To, key.Key, keyFile)
		case c.IsTerminal():
			err = showKey(ctx, c, place.To, key.Key)
		default:
			err = console.WrongUsage(errors.New("without a terminal, --key-file is required"))
		}
		if err == nil {
			c.Printf("Done: the key of %s is saved.\n", place)
		}
		return err
	}
	cmd.Flags().StringVar(&place.To, "to", "", "`directory` with the backups")
	cmd.Flags().StringVar(&keyFile, "key-file", "", keyFileUsage)
	return cmd
}

func volumeBackupEncryptCommand(c *console.Console) *cobra.Command {
	request := volume.PrepareRequest{Encrypt: true}
	var keyFile string
	cmd := &cobra.Command{
		Use:   "encrypt",
		Short: "Encrypt a directory with plain backups",
		Long: "Encrypts all backups in the directory, and all later ones. The directory needs space for a second copy of them, because " +
			"the plain files are removed last. After an interruption every backup is still usable, and the same command continues.\n\n" +
			"Ctrl-C only stops the output. The conversion continues.",
		Args:        cobra.NoArgs,
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone volume backup encrypt --to /mnt/nas/keepone",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := completePlace(&request.Place, "--to"); err != nil {
			return console.WrongUsage(err)
		}
		if err := prepareAndHandOver(cmd.Context(), c, request, keyFile); err != nil {
			return err
		}
		c.Printf("Done: the backups in %s are encrypted.\n", request.Place)
		return nil
	}
	cmd.Flags().StringVar(&request.Place.To, "to", "", "`directory` on this node")
	cmd.Flags().StringVar(&keyFile, "key-file", "", keyFileUsage)
	return cmd
}
