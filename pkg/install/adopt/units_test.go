package adopt

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// withSection returns the edit that adds a section to the recorded output.
func withSection(name string, lines ...string) []string {
	return []string{"== backups\n", "== " + name + "\n" + strings.Join(lines, "\n") + "\n== backups\n"}
}

// checkRefusals compares the plan for each edit of the recorded output with a part of its only refusal. "" means none.
func checkRefusals(t *testing.T, cases map[string]refusalCase) {
	t.Helper()
	for name, c := range cases {
		p := MakePlan(readFront(t, c.edits...), serviceAt("10.77.0.51/24"), false)
		isExpected := len(p.Refusals) == 1 && strings.Contains(p.Refusals[0], c.want)
		if c.want == "" {
			isExpected = len(p.Refusals) == 0
		}
		if !isExpected {
			t.Errorf("%s: the refusals are %q, want %q", name, p.Refusals, c.want)
		}
	}
}

type refusalCase struct {
	edits []string
	want  string
}

// Pacemaker would take the stop for a failure, and start OpenNebula and its address on the other old machine.
func TestOnlyItsOwnUnitMayStartOned(t *testing.T) {
	checkRefusals(t, map[string]refusalCase{
		"Pacemaker runs":           {[]string{"== units\n", "== units\ncorosync.service\npacemaker.service\n"}, "old has pacemaker.service"},
		"Pacemaker starts at boot": {withSection("unit files", "pacemaker.service enabled"), "old has pacemaker.service"},
		"Pacemaker is disabled":    {withSection("unit files", "pacemaker.service disabled"), ""},
		"keepalived":               {[]string{"== units\n", "== units\nkeepalived.service\n"}, "old has keepalived.service"},
		"its own unit":             {withSection("oned units", "opennebula.service"), ""},
		"a supervisor":             {withSection("oned units", "supervisor.service"), "runs in supervisor.service"},
		"started by hand":          {withSection("oned units", "session-4.scope"), "runs in session-4.scope"},
		"only OneGate is a unit":   {[]string{"opennebula.service", "opennebula-gate.service"}, "no OpenNebula unit is active on old that runs oned"},
	})
}

func TestDatabaseServerMovesOrIsRefused(t *testing.T) {
	overTCP := []string{`SERVER  = "localhost"`, `SERVER  = "127.0.0.1"`}
	checkRefusals(t, map[string]refusalCase{
		"MariaDB over TCP":     {slices.Concat(overTCP, withSection("listeners", "127.0.0.1:3306 mariadb.service")), ""},
		"a socket unit":        {slices.Concat(overTCP, withSection("listeners", "127.0.0.1:3306 init.scope")), ""},
		"HAProxy":              {slices.Concat(overTCP, withSection("listeners", "127.0.0.1:3306 haproxy.service")), "through haproxy.service"},
		"HAProxy on its port":  {slices.Concat(overTCP, []string{"PORT    = 0", "PORT = 3307"}, withSection("listeners", "[::1]:3307 haproxy.service")), "through haproxy.service"},
		"HAProxy beside it":    {withSection("listeners", "10.77.0.60:3306 haproxy.service"), ""},
		"no unit":              {[]string{"mariadb.service", "haproxy.service"}, "no unit of such a server"},
		"Galera":               {withSection("listeners", "0.0.0.0:4567 mariadb.service"), "Galera"},
		"another backend":      {[]string{`BACKEND = "mysql"`, `BACKEND = "oracle"`}, `BACKEND "oracle"`},
		"its files are shared": {[]string{"/srv/my\\040data rw,relatime shared:3 - xfs /dev/vdb1", "/var/lib/mysql rw shared:3 - tmpfs tmpfs"}, "on the tmpfs at /var/lib/mysql"},
	})
}

func TestLocalPostgreSQLMoves(t *testing.T) {
	const unit = "postgresql@15-main.service"
	f := readFront(t, `BACKEND = "mysql"`, `BACKEND = "postgresql"`, "mariadb.service", unit, "/var/lib/mysql", "/var/lib/postgresql")
	p := MakePlan(f, serviceAt("10.77.0.51/24"), false)
	if len(p.Refusals) > 0 || !slices.Contains(p.Stop, unit) || slices.Contains(p.Mask, unit) || !strings.Contains(Describe(f, p), "PostgreSQL, 16 KiB in") {
		t.Errorf("the plan is:\n%s", Describe(f, p))
	}
}

func TestUnitsThatAreOnlyStartedAreEnabledInTheCopy(t *testing.T) {
	f := readFront(t, withSection("unit files", "opennebula.service disabled", "mariadb.service disabled", "ssh.service disabled", "nginx.service disabled")...)
	p := MakePlan(f, serviceAt("10.77.0.51/24"), false)
	if !slices.Equal(p.Enable, []string{"mariadb.service", "opennebula.service"}) {
		t.Fatalf("it enables %q", p.Enable)
	}
	volume := t.TempDir()
	units := filepath.Join(volume, "rootfs/usr/lib/systemd/system")
	if err := os.MkdirAll(units, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, unit := range p.Enable {
		if err := os.WriteFile(filepath.Join(units, unit), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := new(Adoption).adaptCopy(volume, p); err != nil {
		t.Fatal(err)
	}
	target, err := os.Readlink(filepath.Join(volume, "rootfs/etc/systemd/system/multi-user.target.wants/opennebula.service"))
	if target != "/usr/lib/systemd/system/opennebula.service" {
		t.Errorf("the link leads to %q: %v", target, err)
	}
}

func TestEveryMountIsAccountedFor(t *testing.T) {
	const nfs, data = "- nfs4 nas:/images rw", "- xfs /dev/vdb1 rw"
	exported := []string{"== mounts\n", "== exports\n/srv/one/stores\t10.77.0.0/24(rw)\n== mounts\n"}
	checkRefusals(t, map[string]refusalCase{
		"MooseFS":                  {[]string{nfs, `- fuse mfs\043master:9421 rw`}, "has mounted mfs#master:9421"},
		"an unknown type":          {[]string{data, "- gpfs data rw"}, "has mounted data at /srv/my data"},
		"a snap":                   {[]string{data, "- squashfs /dev/loop0 ro"}, ""},
		"a datastore in memory":    {[]string{nfs, "- tmpfs tmpfs rw", "== mounts\n", "== stores\n/var/lib/one/datastores/1\n== mounts\n"}, "on the tmpfs"},
		"another export":           {exported, ""},
		"an exported location":     {append([]string{"MANAGER_TIMER = 15", "DATASTORE_LOCATION = /srv/one/stores/"}, exported...), "it exports /srv/one/stores"},
		"the same, with its quote": {append([]string{"MANAGER_TIMER = 15", `datastore_location="/srv/one/stores"`}, exported...), "it exports /srv/one/stores"},
	})
	f := readFront(t, data, "- squashfs /dev/loop0 ro")
	if text := Describe(f, MakePlan(f, serviceAt("10.77.0.51/24"), false)); !strings.Contains(text, "empty folders in the container: /srv/my data") {
		t.Errorf("the plan omits a mount silently:\n%s", text)
	}
}
