package siteconfig

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file checks that a failover, which boots the container, starts what runs now.

var (
	// enabledUnits start at boot only if they are enabled. Not every version of OpenNebula has all of them.
	enabledUnits = []string{
		"opennebula.service", "opennebula-fireedge.service", "opennebula-sunstone.service", "opennebula-flow.service", gateUnit,
		"opennebula-form.service", "opennebula-ks.service",
	}
	databaseUnits = []string{"mariadb.service", "mysql.service", "mysqld.service"}
	// wantedUnits are started by opennebula.service. Each one is listed with the effect of its absence.
	wantedUnits = map[string]string{
		"opennebula-hem.service":       "OpenNebula runs no hooks",
		"opennebula-scheduler.service": "OpenNebula places no VMs",
	}
)

// unit is a systemd unit that is installed.
type unit struct {
	name   string
	active string // ActiveState
	file   string // UnitFileState
}

func (u unit) runs() bool { return u.active != "inactive" && u.active != "failed" }

// isEnabled is false for "enabled-runtime", which ends with the container.
func (u unit) isEnabled() bool {
	return slices.Contains([]string{"enabled", "static", "generated", "indirect", "alias"}, u.file)
}

func (u unit) isMasked() bool { return strings.HasPrefix(u.file, "masked") }

func (s *Site) systemctl(ctx context.Context, arguments ...string) (string, error) {
	code, output, err := s.Files.Exec(ctx, oned.User{}, append([]string{"systemctl"}, arguments...), nil)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, xmlrpc.Excerpt(output))
	}
	if err != nil {
		return "", fmt.Errorf("run systemctl in the container: %w", err)
	}
	return output, nil
}

// readUnits returns those of the units that are installed, each once.
func (s *Site) readUnits(ctx context.Context, names ...string) ([]unit, error) {
	output, err := s.systemctl(ctx, append([]string{"show", "--property=Id,LoadState,ActiveState,UnitFileState"}, names...)...)
	if err != nil {
		return nil, err
	}
	var all []unit
	for block := range strings.SplitSeq(strings.TrimSpace(output), "\n\n") {
		properties := map[string]string{}
		for line := range strings.Lines(block) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			properties[key] = value
		}
		u := unit{name: properties["Id"], active: properties["ActiveState"], file: properties["UnitFileState"]}
		if u.name == "" || u.active == "" {
			return nil, fmt.Errorf("systemctl in the container printed no unit: %q", xmlrpc.Excerpt(block))
		}
		if properties["LoadState"] != "not-found" && !slices.Contains(all, u) { // an alias is shown as its unit
			all = append(all, u)
		}
	}
	return all, nil
}

func (s *Site) checkUnits(ctx context.Context) []finding {
	names := slices.Concat(enabledUnits, slices.Sorted(maps.Keys(wantedUnits)))
	if conf, _, err := s.readConf(ctx, oned.OnedConf); err == nil {
		if db := databaseOf(conf); db.IsServer() && db.IsLocal() {
			names = append(names, databaseUnits...)
		}
	}
	units, err := s.readUnits(ctx, names...)
	if err != nil {
		return []finding{unchecked("units", err)}
	}
	var problems []finding
	for _, u := range units {
		if found := s.judgeUnit(u); found.severity != isFine {
			problems = append(problems, found)
		}
	}
	switch {
	case len(problems) > 0:
		return problems
	case len(units) == 0:
		return []finding{note("units", "the container has no unit of OpenNebula. Make sure that OpenNebula starts at boot")}
	}
	return []finding{fine("units", "the units of OpenNebula that run now also start after a failover")}
}

func (s *Site) judgeUnit(u unit) finding {
	what := "unit " + core.Truncate(u.name, maxValue)
	effect, isWanted := wantedUnits[u.name]
	switch {
	case u.runs() && u.isMasked():
		return bad(what, "it runs, but is masked, so it would be missing after a failover. Run `systemctl unmask %s` in the container", u.name)
	case isWanted && !u.runs():
		return bad(what, "it is %s, so %s. See `systemctl status %s` in the container", u.active, effect, u.name)
	case isWanted:
	case u.runs() && !u.isEnabled():
		return bad(what, "it runs, but is not enabled, so it would be missing after a failover").withFix(func(ctx context.Context) (string, error) {
			_, err := s.systemctl(ctx, "enable", "--", u.name)
			return "Enabled " + u.name + ", so that it starts after a failover.", err
		})
	case u.isEnabled() && u.active == "failed":
		return bad(what, "it is enabled, but has failed. See `journalctl -u %s` in the container", u.name)
	case u.isEnabled() && !u.runs():
		return note(what, "it does not run, but is enabled, so a failover starts it. If that is not intended, run `systemctl disable %s` in the container", u.name)
	}
	return fine(what, "")
}

func databaseOf(conf *oned.Conf) oned.Database {
	return oned.Database{Backend: cmp.Or(conf.Get("DB", "BACKEND"), "sqlite"), Server: conf.Get("DB", "SERVER")}
}

// checkDatabase checks that the database moves with the container. It is the one check that reports an unreadable oned.conf.
func (s *Site) checkDatabase(ctx context.Context) []finding {
	const what = "database"
	conf, _, err := s.readConf(ctx, oned.OnedConf)
	if err != nil {
		return []finding{unreadable("oned.conf", err)}
	}
	db := databaseOf(conf)
	server := core.Truncate(db.Server, maxValue)
	address, _ := netip.ParseAddr(db.Server) // the zero value for a name
	machine, isMachine := s.Spec.MachineOf(db.Server)
	switch {
	case strings.Contains(db.Backend+db.Server, "\r"):
		return []finding{s.judgeAddress(ctx, what, "a value of DB in "+oned.OnedConf, db.Backend+" "+db.Server)}
	case !db.IsServer():
		return []finding{note(what, "OpenNebula uses SQLite, which moves with the container but suits only small clouds. "+
			"It is easiest to change to MariaDB before you create anything; later it takes `onedb sqlite2mysql`")}
	case db.IsLocal() || s.isOwn(address):
		return []finding{fine(what, "its server runs in the container, and moves with it")}
	case isMachine:
		return []finding{bad(what, "its server %s is the machine %s, so the front-end does not survive the loss of that machine. Move the database into the container", server, machine)}
	}
	return []finding{note(what, "its server %s is outside the container. keepone does not fail it over, and snapshots and backups do not contain it", server)}
}
