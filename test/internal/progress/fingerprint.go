package progress

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Fingerprint returns a hash of the files of a git checkout as they are on the disk, whether they
// are committed or not. Markdown and the files that git ignores do not count.
func Fingerprint(root string) (string, error) {
	var complaint strings.Builder
	git := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	git.Dir = root
	git.Stderr = &complaint
	out, err := git.Output()
	if err != nil {
		return "", fmt.Errorf("list the files of the git checkout %s: %w: %s", root, err, strings.TrimSpace(complaint.String()))
	}
	// git lists untracked files first, and a file with a merge conflict several times.
	names := strings.Split(string(out), "\x00")
	slices.Sort(names)
	names = slices.Compact(names)

	sum := sha256.New()
	for _, name := range names {
		if name == "" || filepath.Ext(name) == ".md" {
			continue
		}
		kind, content, err := readEntry(filepath.Join(root, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted, and the deletion is not committed yet
		}
		if err != nil {
			return "", fmt.Errorf("fingerprint the checkout: %w", err)
		}
		fmt.Fprintf(sum, "%q %s %x\n", name, kind, sha256.Sum256(content))
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:8]), nil
}

// readEntry returns what git would store of a path: its kind and its content.
func readEntry(path string) (kind string, content []byte, err error) {
	info, err := os.Lstat(path)
	if err != nil {
		return "", nil, err
	}
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := os.Readlink(path)
		return "link", []byte(target), err
	case info.IsDir(): // another repository below this one
		return "directory", nil, nil
	case info.Mode()&0o100 != 0:
		kind = "program"
	default:
		kind = "file"
	}
	content, err = os.ReadFile(path)
	return kind, content, err
}
