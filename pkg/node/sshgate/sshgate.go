// Package sshgate keeps an OpenNebula front-end from logging in to its hosts while its database may be outdated (I3).
//
// OpenNebula starts VMs, attaches disks and deletes them only over SSH, whoever has asked for that. Its own means are not
// enough. Owners and administrators can remove the lock of a VM, a disabled zone stops neither scheduled actions nor
// scheduler plans, and both can be set only once oned is already at work.
//
// The gate is a part of the SSH client's configuration, because OpenNebula's scripts choose their own PATH, and a site
// chooses its own port. It is on the volume before the container starts, so it needs no daemon and no login to stay closed.
package sshgate

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Paths in the container.
const (
	// File exists while the gate is closed.
	File = dropIns + "/keepone-gate.conf"

	dropIns        = "/etc/ssh/ssh_config.d"
	checkFile      = dropIns + "/keepone-gate.sh"
	clientConfig   = "/etc/ssh/ssh_config"
	openNebulaHome = "/var/lib/one"
)

//go:embed check.sh
var checkScript []byte

// Mark returns the word that ties a gate to one rollback, restore or claim.
func Mark(turn core.TurnedBack) string { return strconv.FormatInt(int64(turn.At), 10) }

// gateText returns the content of File. ssh exits if the command of a Match is killed. An option such as ProxyCommand would not
// do: the user's own configuration overrides it, and a shared connection ignores it.
func gateText(mark string) []byte {
	return fmt.Appendf(nil, "# rollback %s\n"+
		"# keepone removes this file when it has compared OpenNebula's database with the hosts.\n"+
		"Match exec \"/bin/sh %s || kill -KILL $$\"\n", mark, checkFile)
}

// Close closes the gate in the root file system of a container that does not run. It does nothing without OpenNebula.
func Close(rootfs, mark string) error {
	root, err := os.OpenRoot(rootfs)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	if _, err := root.Lstat(relative(openNebulaHome)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := makeDropIns(root); err != nil {
		return err
	}
	if err := replace(root, checkFile, checkScript); err != nil {
		return err
	}
	if err := replace(root, File, gateText(mark)); err != nil {
		return err
	}
	return includeGate(root)
}

func relative(name string) string { return strings.TrimPrefix(name, "/") }

// makeDropIns creates the missing directories of File. oneadmin must be able to read them, whatever the umask is.
func makeDropIns(root *os.Root) error {
	for _, dir := range []string{path.Dir(dropIns), dropIns} {
		err := root.Mkdir(relative(dir), 0o755)
		if err == nil {
			err = root.Chmod(relative(dir), 0o755)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// includeGate makes ssh read File. Distributions do that in the first line of the configuration, but a site may have its own.
// The added line stays, because ssh ignores a missing file.
func includeGate(root *os.Root) error {
	config, err := root.ReadFile(relative(clientConfig))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if beginsWithInclude(config) {
		return nil
	}
	return replace(root, clientConfig, slices.Concat([]byte("Include "+File+"\n"), config))
}

// beginsWithInclude reports whether the first directive of a configuration includes File. A later one may apply only to some hosts.
func beginsWithInclude(config []byte) bool {
	for line := range bytes.Lines(config) {
		words := strings.Fields(string(line))
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		directive := strings.Join(words, " ")
		return directive == "Include "+File || directive == "Include "+dropIns+"/*.conf"
	}
	return false
}

// replace writes a file that everybody can read. A crash leaves the old content or the new one.
func replace(root *os.Root, name string, content []byte) error {
	temporary := relative(name) + ".keepone-new"
	file, err := root.Create(temporary)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	if err := errors.Join(err, file.Chmod(0o644), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, root.Remove(temporary))
	}
	return root.Rename(temporary, relative(name))
}

// ExitOtherMark is the exit code of OpenCommand if the gate belongs to another rollback, and stays closed.
const ExitOtherMark = 3

// OpenCommand returns the command that opens the gate of a mark, for root in the container. It succeeds if the gate is open.
func OpenCommand(mark string) []string {
	script := fmt.Sprintf(`[ -e "$1" ] || exit 0; read -r _ _ mark <"$1"; [ "$mark" = "$3" ] || exit %d; rm -f "$1" "$2"`, ExitOtherMark)
	return []string{"/bin/sh", "-c", script, "sh", File, checkFile, mark}
}
