// Package version identifies this build of keepone.
package version

import (
	"runtime/debug"
	"strings"
)

// Version is the number of this release, or of the next one. `make deb VERSION=…` overrides it at link time.
var Version = "0.5.0"

const unknown = "unknown"

// Commit is the abbreviated commit of the source. The Makefile sets it at link time. Programs built by
// `go install` read it from their build information.
var Commit = unknown

// Build returns the version with the commit, such as "0.2.0 (769b1afd)", or the version alone if the
// commit is unknown. Members report it and compare it for equality, because many commits share a version.
// Members of 0.1.0 report their version alone.
func Build() string {
	if Commit == unknown {
		return Version
	}
	return Version + " (" + Commit + ")"
}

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
