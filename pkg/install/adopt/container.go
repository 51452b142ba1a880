package adopt

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/debian"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
)

// containerConfig is LXC's configuration of the adopted front-end.
const containerConfig = "# The front-end that was adopted from %s.\n" + debian.ContainerConfig + "lxc.uts.name = %s\n"

// fstab replaces the old machine's table, whose devices are not in the container.
const fstab = "# The volume is mounted by keepone. Add a lxc.mount.entry to the container's config for others.\n"

// writeContainerFiles writes the files that differ between the old machine and a container. rsync excludes all of them.
// Symbolic links in the copy can't redirect these writes out of the volume.
func writeContainerFiles(volume string, f Front, p Plan) error {
	root, err := os.OpenRoot(volume)
	if err != nil {
		return fmt.Errorf("prepare container: %w", err)
	}
	defer root.Close()
	if err := errors.Join(makeFolders(root), writeFiles(root, f, p), mask(root, p.Mask)); err != nil {
		return fmt.Errorf("prepare container: %w", err)
	}
	return nil
}

func makeFolders(root *os.Root) error {
	for _, dir := range []string{"proc", "sys", "dev", "run", "boot", "etc/systemd/system", "tmp"} {
		if err := root.MkdirAll("rootfs/"+dir, 0o755); err != nil {
			return err
		}
	}
	return root.Chmod("rootfs/tmp", 0o777|os.ModeSticky)
}

func writeFiles(root *os.Root, f Front, p Plan) error {
	config := fmt.Sprintf(containerConfig, f.Host, f.Host)
	for _, m := range p.Bind {
		config += fmt.Sprintf("lxc.mount.entry = %s %s none bind,relative,create=dir 0 0\n", entryPath(m.SameAs), entryPath(m.Path))
	}
	var errs []error
	for _, file := range faststart.Boot() {
		at := "rootfs" + file.Path
		errs = append(errs, root.MkdirAll(filepath.Dir(at), 0o755), replace(root, at, func() error { return root.WriteFile(at, file.Text, file.Mode()) }))
	}
	for path, text := range map[string]string{
		"config":                 config,
		"rootfs/etc/fstab":       fstab,
		"rootfs/etc/resolv.conf": f.Resolver,
	} {
		errs = append(errs, replace(root, path, func() error { return root.WriteFile(path, []byte(text), 0o644) }))
	}
	return errors.Join(errs...)
}

// entryPath returns a path in the container for a lxc.mount.entry.
func entryPath(at string) string {
	return strings.NewReplacer(" ", `\040`, "\t", `\011`, `\`, `\134`).Replace(cmp.Or(strings.TrimPrefix(at, "/"), "."))
}

func mask(root *os.Root, units []string) error {
	var errs []error
	for _, unit := range units {
		path := "rootfs/etc/systemd/system/" + unit
		errs = append(errs, replace(root, path, func() error { return root.Symlink("/dev/null", path) }))
	}
	return errors.Join(errs...)
}

// replace removes a file, which may be a symbolic link, and creates it again.
func replace(root *os.Root, path string, create func() error) error {
	if err := root.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return create()
}

// forgetKey removes the adoption's key from the copy of the authorized keys in a home directory.
func forgetKey(volume, home, id string) error {
	root, err := os.OpenRoot(volume)
	if err != nil {
		return fmt.Errorf("prepare container: %w", err)
	}
	defer root.Close()
	path := filepath.Join("rootfs", cmp.Or(home, "/root"), ".ssh/authorized_keys")
	text, err := root.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("prepare container: %w", err)
	}
	var kept strings.Builder
	for line := range strings.Lines(string(text)) {
		if !strings.Contains(line, keyComment(id)) {
			kept.WriteString(line)
		}
	}
	return root.WriteFile(path, []byte(kept.String()), 0o600)
}

// addOwnName adds the container's name to the copy of /etc/hosts, unless the name is empty. oned does not start if that
// name can't be resolved, and the container does not query the old machine's local name server. The next pass of the copy
// reverts the change.
func addOwnName(volume, name string) error {
	if name == "" {
		return nil
	}
	root, err := os.OpenRoot(volume)
	if err != nil {
		return fmt.Errorf("prepare container: %w", err)
	}
	defer root.Close()
	const path = "rootfs/etc/hosts"
	text, err := root.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("add %s to the container's /etc/hosts: %w. Add it to that file on the old machine instead", name, err)
	}
	text = fmt.Appendf(text, "\n# Added by keepone adopt, because oned must be able to resolve its own name.\n127.0.1.1 %s\n", name)
	return root.WriteFile(path, text, 0o644)
}

// keyComment marks the adoption's key on the old machine.
func keyComment(id string) string { return "keepone-adopt-" + id }
