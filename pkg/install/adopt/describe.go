package adopt

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// Describe returns what was found on the old machine and what the adoption would do, for an
// operator.
func Describe(f Front, p Plan) string {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%s: %s\n", name, fmt.Sprintf(format, args...))
	}
	row("Machine", "%s, %s", f.Host, f.Release)
	row("OpenNebula", "%s", cmp.Or(f.Version, "does not respond"))
	for _, m := range p.members {
		role := "follower"
		if m.ID == p.zone.Source {
			role = "leader"
		}
		row(fmt.Sprint("Server ", m.ID), "%s, %s, %s", m.Name, m.Target, role)
	}
	row("Database", "%s", databaseText(f))
	if p.Bytes > 0 { // unknown if a zone is refused before its leader is found
		row("To copy", "%s", terminal.Size(p.Bytes))
	}
	for _, store := range f.Stores {
		row("Datastore", "%s, %s", store.Path, terminal.Size(store.Bytes))
	}
	var addresses, ports []string
	for _, a := range f.Addresses {
		addresses = append(addresses, a.Prefix.String()+" on "+a.Device)
	}
	for _, port := range f.Ports {
		ports = append(ports, fmt.Sprint(port))
	}
	row("Addresses", "%s", strings.Join(addresses, ", "))
	row("TCP ports", "%s", strings.Join(ports, ", "))
	if len(p.Stop) > 0 {
		row("Moves", "%s", strings.Join(p.Stop, ", "))
	}
	row("Left out", "kernel, boot loader, fstab, network configuration, udev, getty, time service")
	for _, note := range p.Notes {
		fmt.Fprintf(&b, "\n%s\n", note)
	}
	for _, refusal := range p.Refusals {
		fmt.Fprintf(&b, "\nNot possible yet: %s.\n", refusal)
	}
	return b.String() + "\n"
}

func databaseText(f Front) string {
	name := cmp.Or(backends[f.Database.Backend].name, "unknown")
	if f.usesSQLite() {
		name = "SQLite"
	}
	if f.hasRemoteDatabase() {
		return name + " on " + f.Database.Server + ", not copied"
	}
	for _, d := range f.Databases {
		if d.Path == f.databaseFiles() {
			name += fmt.Sprintf(", %s in %s", terminal.Size(d.Bytes), d.Path)
		}
	}
	return name
}
