package debian

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// This file packs an installed package again, so that other nodes get the same version without a package file.

// Repack writes a package file with what is installed of the named package, and returns its path in
// dir. root is "/", or the root of another system. A configuration file that was edited here is left
// out. Any other changed file is an error.
func Repack(ctx context.Context, root, name, dir string) (string, error) {
	tree := filepath.Join(dir, "tree")
	p := packer{ctx: ctx, root: root, name: name, tree: tree}
	if err := errors.Join(os.RemoveAll(tree), os.MkdirAll(filepath.Join(tree, "DEBIAN"), 0o755)); err != nil {
		return "", fmt.Errorf("pack %s: %w", name, err)
	}
	defer os.RemoveAll(tree)
	for _, step := range []func() error{p.findChanges, p.copyControl, p.copyFiles} {
		if err := step(); err != nil {
			return "", fmt.Errorf("pack %s: %w", name, err)
		}
	}
	file := filepath.Join(dir, name+".deb")
	// Fast compression: the file is sent once, over a local network.
	if _, err := program.Run(ctx, "dpkg-deb", "--root-owner-group", "-Zgzip", "-z1", "--build", tree, file); err != nil {
		return "", fmt.Errorf("pack %s: %w", name, err)
	}
	return file, nil
}

type packer struct {
	ctx              context.Context
	root, name, tree string
	leftOut          []string // paths of edited configuration files, and of files that this system does not keep
}

func (p *packer) query(args ...string) (string, error) {
	out, err := program.Output(p.ctx, append([]string{"dpkg-query", "--admindir=" + filepath.Join(p.root, "var/lib/dpkg")}, args...)...)
	return string(out), err
}

// findChanges compares the files with their checksums in the package.
func (p *packer) findChanges() error {
	out, err := program.Output(p.ctx, "dpkg", "--root="+p.root, "--verify", p.name)
	var failed *program.Error
	if err != nil && (!errors.As(err, &failed) || failed.Code != 1) { // 1: a file has changed
		return err
	}
	p.leftOut, err = leftOut(string(out))
	return err
}

// leftOut returns the files that `dpkg --verify` reports and that the package can do without. Some
// systems, such as containers, do not install documentation.
func leftOut(verified string) ([]string, error) {
	var paths []string
	for line := range strings.Lines(verified) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		path := fields[len(fields)-1]
		isConfiguration := len(fields) == 3 && fields[1] == "c"
		isDocumentation := fields[0] == "missing" && slices.ContainsFunc([]string{"/usr/share/doc/", "/usr/share/man/", "/usr/share/locale/"},
			func(dir string) bool { return strings.HasPrefix(path, dir) })
		if !isConfiguration && !isDocumentation {
			return nil, fmt.Errorf("%s differs from what the package installed: reinstall the package on this node first", path)
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// copyControl writes the control file, and copies the package's scripts and lists.
func (p *packer) copyControl() error {
	status, err := p.query("--status", p.name)
	if err != nil {
		return err
	}
	control, err := controlFile(status)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(p.tree, "DEBIAN/control"), []byte(control), 0o644); err != nil {
		return err
	}
	list, err := p.query("--control-list", p.name)
	if err != nil {
		return err
	}
	for _, file := range strings.Fields(list) {
		path, err := p.query("--control-path", p.name, file)
		if err != nil {
			return err
		}
		text, err := os.ReadFile(strings.TrimSpace(path))
		if err != nil {
			return err
		}
		mode := fs.FileMode(0o644)
		if strings.HasPrefix(string(text), "#!") {
			mode = 0o755
		}
		if file == "conffiles" {
			text = []byte(withoutLines(string(text), p.leftOut))
		}
		if err := os.WriteFile(filepath.Join(p.tree, "DEBIAN", file), text, mode); err != nil {
			return err
		}
	}
	return nil
}

// controlFile returns the control file of an installed package. Its status has two more fields.
func controlFile(status string) (string, error) {
	if !strings.Contains(status, "\nStatus: install ok installed\n") && !strings.Contains(status, "\nStatus: hold ok installed\n") {
		return "", errors.New("it is not installed completely: `dpkg --configure -a`")
	}
	var control strings.Builder
	skip := false
	for line := range strings.Lines(status) {
		if !strings.HasPrefix(line, " ") { // else it belongs to the field above
			field, _, _ := strings.Cut(line, ":")
			skip = slices.Contains([]string{"Status", "Conffiles", "Config-Version"}, field)
		}
		if !skip {
			control.WriteString(line)
		}
	}
	return control.String(), nil
}

func withoutLines(text string, not []string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if !slices.Contains(not, strings.TrimSpace(line)) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// copyFiles copies the files with their modes. dpkg lists a folder before its files.
func (p *packer) copyFiles() error {
	list, err := p.query("--listfiles", p.name)
	if err != nil {
		return err
	}
	for line := range strings.Lines(list) {
		path := strings.TrimSpace(line)
		if !strings.HasPrefix(path, "/") || path == "/." || slices.Contains(p.leftOut, path) { // others are notes on diversions
			continue
		}
		isDir := strings.Contains(list, "\n"+path+"/") // /lib is a folder in packages, and a link on the system
		if err := copyOne(filepath.Join(p.root, path), filepath.Join(p.tree, path), isDir); err != nil {
			return err
		}
	}
	return nil
}

func copyOne(from, to string, isDir bool) error {
	info, err := os.Lstat(from)
	if isDir && err == nil {
		info, err = os.Stat(from)
	}
	if errors.Is(err, fs.ErrNotExist) { // an empty folder of documentation
		return nil
	}
	if err != nil {
		return err
	}
	switch {
	case info.IsDir():
		if err := os.MkdirAll(to, 0o755); err != nil {
			return err
		}
		return os.Chmod(to, info.Mode().Perm())
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := os.Readlink(from)
		if err != nil {
			return err
		}
		return os.Symlink(target, to)
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.WriteFile(to, text, 0o600); err != nil {
		return err
	}
	return os.Chmod(to, info.Mode().Perm())
}
