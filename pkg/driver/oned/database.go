package oned

import (
	"regexp"
	"slices"
	"strings"
)

// Database is the database in which OpenNebula keeps its state, according to oned.conf.
type Database struct {
	Backend string // such as "sqlite" or "mysql", also for MariaDB
	Server  string // empty: on the same machine
}

// ReadConfiguration is a command that prints oned.conf without its comments.
var ReadConfiguration = []string{"sed", "-e", "s/#.*//", "-e", "/^[[:space:]]*$/d", "/etc/one/oned.conf"}

var (
	databaseSection = regexp.MustCompile(`(?s)\bDB\s*=\s*\[(.*?)\]`)
	databaseValue   = regexp.MustCompile(`(?i)\b(BACKEND|SERVER)\s*=\s*"([^"]*)"`)
)

// ParseDatabase reads the database from the output of ReadConfiguration.
func ParseDatabase(conf string) Database {
	var d Database
	section := databaseSection.FindString(conf)
	for _, match := range databaseValue.FindAllStringSubmatch(section, -1) {
		if strings.EqualFold(match[1], "BACKEND") {
			d.Backend = strings.ToLower(match[2])
		} else {
			d.Server = match[2]
		}
	}
	return d
}

// IsServer reports whether the database is a program of its own, which can be down while oned runs. oned then
// refuses every login.
func (d Database) IsServer() bool { return d.Backend != "" && d.Backend != "sqlite" }

// IsLocal reports whether the database runs on the machine of oned.
func (d Database) IsLocal() bool {
	return slices.Contains([]string{"", "localhost", "127.0.0.1", "::1"}, strings.ToLower(d.Server))
}
