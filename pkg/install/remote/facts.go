package remote

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// machineFacts describes a node's system, and whether the node is a member.
type machineFacts struct {
	system, release string // ID and VERSION_ID of os-release; Debian's testing release has no number
	architecture    string // empty: the system has no dpkg
	version         string // of keepone; empty: not installed
	root, member    bool
}

const factsScript = `PATH=$PATH:/usr/sbin:/sbin
[ ! -r /etc/os-release ] || . /etc/os-release
echo "system ${ID:-unknown}"
echo "release ${VERSION_ID:-}"
echo "architecture $(dpkg --print-architecture 2>/dev/null)"
echo "user $(id -u)"
[ ! -e /var/lib/keepone/pki ] || echo "member yes"
version=$(keepone --version 2>/dev/null) && echo "version $version" || true`

func parseFacts(text string) machineFacts {
	var f machineFacts
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch key {
		case "system":
			f.system = value
		case "release":
			f.release = value
		case "architecture":
			f.architecture = value
		case "version":
			f.version = strings.TrimPrefix(value, "keepone version ")
		case "user":
			f.root = value == "0"
		case "member":
			f.member = value == "yes"
		}
	}
	return f
}

// oldestReleases has the major version from which on the package supports a system.
var oldestReleases = map[string]int{"debian": 12, "ubuntu": 24}

// isTooOld reports whether the system is known to be older than the package supports. On other
// systems apt decides by the package's dependencies.
func (f machineFacts) isTooOld() bool {
	major, _, _ := strings.Cut(f.release, ".")
	number, err := strconv.Atoi(major)
	return err == nil && number < oldestReleases[f.system]
}

// accepts returns an error if the package of this node can't be used on the other one.
func (f machineFacts) accepts(there machineFacts) error {
	sameRelease := f.system == there.system && f.release == there.release // then the package runs there as it does here
	switch {
	case !there.root:
		return errors.New("the user is not root, and only root can install keepone")
	case there.architecture == "":
		return fmt.Errorf("it runs %s, which has no dpkg: the package needs Debian 12, Ubuntu 24.04 or later", there.system)
	case f.architecture != there.architecture:
		return fmt.Errorf("its architecture is %s, and that of this node is %s: all nodes need the same architecture", there.architecture, f.architecture)
	case there.isTooOld() && !sameRelease:
		return fmt.Errorf("it runs %s %s, and the package needs Debian 12, Ubuntu 24.04 or later: upgrade that system first", there.system, there.release)
	}
	return nil
}
