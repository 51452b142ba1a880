// Package apparmor compiles the AppArmor profile of a container ahead of its start, and unloads the
// profiles that a killed LXC monitor has left in the kernel.
//
// For "lxc.apparmor.profile = generated", LXC 5.0 to 7.0 write the profile's source into the container's
// directory, unless the file already has that content. They then run apparmor_parser, which uses its cache
// unless the source, an included file or the parser itself is newer than the cached file. The cache has one
// directory for each set of kernel features. LXC deletes the source at each stop, so on its own it
// compiles the profile at each start.
//
// Prepare therefore compiles the source with an old modification time, and stores it together with the result.
// Install puts that result into LXC's cache, and returns the source for the container's directory. LXC
// and the parser still make all their checks. If the container's config, LXC, AppArmor or the kernel differ
// from what was prepared, the profile is compiled as usual.
package apparmor

import (
	"errors"
	"os"
	"os/exec"
	"strings"
)

// parser is the program that LXC looks for in PATH.
const parser = "apparmor_parser"

// ErrNoParser means that LXC can't load a generated profile on this node.
var ErrNoParser = errors.New("AppArmor is enabled, but " + parser + " is missing")

// Node has the paths of AppArmor and LXC on a node.
type Node struct {
	Store     string // directory of the prepared profiles
	LXCCache  string // the cache that LXC passes to the parser
	Parameter string // file that says whether the kernel has AppArmor enabled
	Policy    string // AppArmor's directory in securityfs
}

// Local returns the paths of this machine.
func Local() Node {
	return Node{
		Store:     "/var/cache/keepone/apparmor",
		LXCCache:  "/var/cache/lxc/apparmor",
		Parameter: "/sys/module/apparmor/parameters/enabled",
		Policy:    "/sys/kernel/security/apparmor",
	}
}

// Enabled reports whether profiles can be loaded here. It is false on a node that is itself a container
// without securityfs, whose host controls AppArmor.
func (n Node) Enabled() bool {
	value, err := os.ReadFile(n.Parameter)
	if err != nil || !strings.HasPrefix(string(value), "Y") {
		return false
	}
	_, err = os.Stat(n.Policy)
	return err == nil
}

// FindParser returns ErrNoParser if LXC would not find the parser.
func FindParser() error {
	if _, err := exec.LookPath(parser); err != nil {
		return ErrNoParser
	}
	return nil
}
