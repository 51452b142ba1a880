package lab

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// packaged lists the programs that an upgrade replaces on a node.
var packaged = []string{string(Daemon), string(Guard), "keepone", "keepone-web", "keepone-notify", "keepone-host"}

// CopyPrograms copies the packaged programs of BinDir into a folder.
func (h *Host) CopyPrograms(into string) error {
	if err := os.MkdirAll(into, 0o755); err != nil {
		return fmt.Errorf("copy programs: %w", err)
	}
	for _, name := range packaged {
		if err := copyProgram(filepath.Join(h.BinDir, name), filepath.Join(into, name)); err != nil {
			return fmt.Errorf("copy programs: %w", err)
		}
	}
	return nil
}

func copyProgram(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// BuildPrograms builds the programs of an earlier commit into a folder, with the build flags of
// those in BinDir. It uses the git repository of BinDir. It returns a Skip if the repository does
// not have the commit.
func (h *Host) BuildPrograms(ctx context.Context, commit, into string) error {
	top, err := hostOutput(ctx, h.BinDir, "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return Skip(fmt.Sprintf("%s is in no git repository, so commit %s can't be built: %v", h.BinDir, commit, err))
	}
	top = strings.TrimSpace(top)
	if _, err := hostOutput(ctx, top, "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		return Skip(fmt.Sprintf("the repository has no commit %s: in a shallow clone, git fetch --unshallow brings it", commit))
	}
	info, err := buildinfo.ReadFile(filepath.Join(h.BinDir, string(Daemon)))
	if err != nil {
		return fmt.Errorf("read build flags: %w", err)
	}
	tags := ""
	for _, s := range info.Settings {
		if s.Key == "-tags" {
			tags = s.Value
		}
	}
	source, err := os.MkdirTemp(filepath.Dir(into), "source-")
	if err != nil {
		return fmt.Errorf("make source folder: %w", err)
	}
	defer func() { _ = os.RemoveAll(source) }()
	archive := filepath.Join(source, "source.tar")
	// The linker ignores a package that the commit does not have.
	ldflags := fmt.Sprintf("-s -w -X %[1]s/version.Commit=%[2]s -X %[1]s/base/version.Commit=%[2]s", "github.com/keepone-ha/keepone/pkg", commit)
	others, err := hostOutput(ctx, top, "git", "ls-tree", "--name-only", commit+":cmd")
	if err != nil {
		return fmt.Errorf("list the programs of commit %s: %w", commit, err)
	}
	withoutCgo := []string{source, "env", "CGO_ENABLED=0", "go", "build", "-ldflags", ldflags, "-o", into + "/"}
	for name := range strings.FieldsSeq(others) {
		if name != string(Daemon) && slices.Contains(packaged, name) {
			withoutCgo = append(withoutCgo, "./cmd/"+name)
		}
	}
	for _, step := range [][]string{
		{top, "git", "archive", "--output", archive, commit},
		{source, "tar", "-xf", archive},
		{source, "env", "CGO_ENABLED=1", "go", "build", "-tags", tags, "-ldflags", ldflags, "-o", into + "/", "./cmd/keeponed"},
		withoutCgo,
	} {
		if _, err := hostOutput(ctx, step[0], step[1:]...); err != nil {
			return fmt.Errorf("build commit %s: %w", commit, err)
		}
	}
	return nil
}

// hostOutput runs a program in a folder of the machine and returns its output.
func hostOutput(ctx context.Context, dir string, argv ...string) (string, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	return output(ctx, cmd)
}

// ownPrograms returns the folder that the node has at BinDir, and "" if that is BinDir itself. It
// survives a power cut.
func (n *Node) ownPrograms() (string, error) {
	if n.lab.opts.Programs == "" {
		return "", nil
	}
	dir := filepath.Join(n.State, "programs")
	if present(dir) {
		return dir, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("install programs on %s: %w", n.Name, err)
	}
	// The stand-in for OpenNebula is also the node's hypervisor. No release contains it.
	if err := copyProgram(filepath.Join(n.lab.BinDir, FrontendProgram), filepath.Join(dir, FrontendProgram)); err != nil {
		return "", fmt.Errorf("install programs on %s: %w", n.Name, err)
	}
	return dir, n.InstallPrograms(n.lab.opts.Programs)
}

// InstallPrograms replaces the node's programs by those of a folder below Work, as a package does.
// Running daemons use the old ones until they are restarted. It needs Options.Programs.
func (n *Node) InstallPrograms(from string) error {
	for _, name := range packaged {
		if !present(filepath.Join(n.lab.Work, from, name)) {
			continue // the first release has fewer programs
		}
		path := filepath.Join(n.State, "programs", name)
		fresh := path + ".new"
		if err := errors.Join(os.Link(filepath.Join(n.lab.Work, from, name), fresh), os.Rename(fresh, path)); err != nil {
			return fmt.Errorf("install %s on %s: %w", name, n.Name, err)
		}
	}
	return nil
}
