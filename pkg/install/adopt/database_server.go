package adopt

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
)

// This file finds what serves a database on the old machine itself.

// backend is a kind of database server that oned can use.
type backend struct {
	name  string
	port  int            // by default
	units *regexp.Regexp // of its servers
	data  string         // their folder
}

var backends = map[string]backend{
	"mysql":      {"MariaDB or MySQL", 3306, regexp.MustCompile(`^(mariadb|mysql).*\.service$`), "/var/lib/mysql"},
	"postgresql": {"PostgreSQL", 5432, regexp.MustCompile(`^postgresql.*\.service$`), "/var/lib/postgresql"},
}

// galeraPort is where a member of a Galera cluster listens for the others.
const galeraPort = 4567

// usesSQLite reports whether the database is a file, which is oned's default.
func (f Front) usesSQLite() bool { return cmp.Or(f.Database.Backend, "sqlite") == "sqlite" }

// databasePort returns the port to which oned connects.
func (f Front) databasePort() int {
	port, _ := strconv.Atoi(f.databasePortText) // 0 and anything else select the default
	return cmp.Or(port, backends[f.Database.Backend].port)
}

// isDatabaseUnit reports whether a unit is a server of oned's database on the old machine.
func (f Front) isDatabaseUnit(unit string) bool {
	b, isKnown := backends[f.Database.Backend]
	return isKnown && !f.hasRemoteDatabase() && b.units.MatchString(unit)
}

// refuseDatabaseServer refuses a database on the old machine whose server would not move into the container with its data.
func (p *Plan) refuseDatabaseServer(f Front) {
	b, isKnown := backends[f.Database.Backend]
	switch {
	case f.usesSQLite(), f.hasRemoteDatabase():
		return
	case !isKnown:
		p.refuse("%s on %s has the BACKEND %q, which keepone does not know how to move. Change to MariaDB first", onedConfPath, f.Host, f.Database.Backend)
		return
	}
	// With the name localhost, the client of MySQL uses a socket, and ignores the port.
	usesSocket := f.Database.Backend == "mysql" && (f.Database.Server == "" || f.Database.Server == "localhost")
	listener := f.serviceOnPort(f.databasePort())
	const wayOut = "If the database is on other machines, set SERVER in the section DB of " + onedConfPath +
		" to an address of theirs, and restart OpenNebula. Otherwise run its server from the distribution's package"
	switch {
	case !usesSocket && listener != "" && !b.units.MatchString(listener):
		p.refuse("oned on %s reaches its database through %s, which would not move into the container. %s", f.Host, listener, wayOut)
	case !slices.ContainsFunc(f.Units, b.units.MatchString):
		p.refuse("oned on %s uses %s on that machine, but no unit of such a server is active there. %s", f.Host, b.name, wayOut)
	case f.Database.Backend == "mysql" && b.units.MatchString(f.serviceOnPort(galeraPort)):
		p.refuse("the database on %s is a member of a Galera cluster, which its copy would join from the container. Either make it a single server, "+
			"or set SERVER in the section DB of %s to another member and stop this one", f.Host, onedConfPath)
	}
}
