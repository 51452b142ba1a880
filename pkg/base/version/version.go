// Package version says which keepone this is.
package version

import (
	"runtime/debug"
	"strings"
)

// Version is the release that this is or comes before. A package of another version sets it as it is linked.
var Version = "0.1.0"

const unknown = "unknown"

// Commit is set by the Makefile. Programs that `go install` has built take it from the build's
// information.
var Commit = unknown

func init() {
	if info, ok := debug.ReadBuildInfo(); ok && Commit == unknown {
		Commit = commitOf(info)
	}
}

// commitOf returns the commit of a checkout, or else the version of the module: a tag, or a time
// with a commit.
func commitOf(info *debug.BuildInfo) string {
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return setting.Value[:min(len(setting.Value), 8)]
		}
	}
	if version := info.Main.Version; version != "" && !strings.HasPrefix(version, "(") { // such as "(devel)"
		return version
	}
	return unknown
}
