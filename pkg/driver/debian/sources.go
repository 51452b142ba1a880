package debian

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// supported lists the releases for which OpenNebula has packages.
var supported = []string{"bookworm", "trixie"}

// fallback is the release for nodes that run none of those. It is older than Ubuntu 24.04, so Ubuntu's
// copy of Debian's keyring has all of its keys.
const fallback = "bookworm"

// archiveKeyring has the same path on the node and in the container, whose apt keeps the sources.
const archiveKeyring = "/usr/share/keyrings/debian-archive-keyring.gpg"

// DefaultRelease returns the release for a new container on a node with this os-release file. It
// is the node's own release if OpenNebula supports that.
func DefaultRelease(osRelease string) string {
	if own, ok := Release(osRelease); ok && slices.Contains(supported, own) {
		return own
	}
	return fallback
}

// aptSources returns the sources of a release as arguments for mmdebstrap. root is the node's root
// directory. The node's own sources are used only if it runs that release of Debian. Without
// arguments, mmdebstrap chooses among Debian's servers.
func aptSources(root, release string) ([]string, error) {
	text, _ := os.ReadFile(filepath.Join(root, "etc/os-release")) // without it the node is not known to run Debian
	if own, ok := Release(string(text)); ok && own == release {
		for _, name := range []string{"etc/apt/sources.list.d/debian.sources", "etc/apt/sources.list"} {
			if path := filepath.Join(root, name); namesRelease(path, release) {
				return []string{path}, nil
			}
		}
	}
	if _, err := os.Stat(filepath.Join(root, archiveKeyring)); err != nil {
		return nil, fmt.Errorf("the keys of Debian's archive are missing on this node: run `apt install debian-archive-keyring`: %w", err)
	}
	if !slices.Contains(supported, release) {
		return nil, nil
	}
	// Ubuntu's apt does not trust Debian's keys, and mmdebstrap finds them by itself only if gpg is installed.
	const source = "deb [signed-by=" + archiveKeyring + "] http://deb.debian.org/%s %s main"
	return []string{
		fmt.Sprintf(source, "debian", release),
		fmt.Sprintf(source, "debian", release+"-updates"),
		fmt.Sprintf(source, "debian-security", release+"-security"),
	}, nil
}

// namesRelease reports whether a file of apt sources has the release outside its comments.
func namesRelease(path, release string) bool {
	text, _ := os.ReadFile(path) // a file that can't be read is of no use to mmdebstrap either
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		if slices.Contains(strings.Fields(line), release) {
			return true
		}
	}
	return false
}
