package adopt

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
)

func TestDatabaseElsewhere(t *testing.T) {
	at := func(address string) []netip.Addr { return []netip.Addr{netip.MustParseAddr(address)} }
	for _, c := range []struct {
		name          string
		probe         databaseProbe
		remote        bool
		note, refusal string
	}{
		{"another machine", databaseProbe{addresses: at("10.77.0.70"), account: "oneadmin@%"}, true, "Risk: the database stays on db1", ""},
		{"account of the old machine", databaseProbe{addresses: at("10.77.0.70"), account: "oneadmin@10.77.0.60"}, true, "does not match 10.77.0.51", ""},
		{"no client", databaseProbe{addresses: at("10.77.0.70"), noAccount: errors.New("no client")}, true, "could not be checked on old: no client", ""},
		{"firewall", databaseProbe{addresses: at("10.77.0.70"), port: "3306", noRoute: errors.New("timeout")}, true, "reach port 3306 of db1", ""},
		{"unknown name", databaseProbe{}, true, "", "can't resolve the name of its database server, db1"},
		{"own address that stays", databaseProbe{addresses: at("10.77.0.60")}, false, "", `Set SERVER = "localhost"`},
		{"own address that moves", databaseProbe{addresses: at("10.77.0.51")}, false, "", ""},
		{"own name in /etc/hosts", databaseProbe{addresses: at("127.0.1.1")}, false, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := readFront(t, `"localhost"`, `"db1"`)
			f.probe = c.probe
			p := MakePlan(f, serviceAt("10.77.0.51/24"), false)
			refusals := strings.Join(p.Refusals, "\n")
			if f.hasRemoteDatabase() != c.remote || (refusals == "") != (c.refusal == "") || !strings.Contains(refusals, c.refusal) {
				t.Errorf("remote: %v, refusals: %s", f.hasRemoteDatabase(), refusals)
			}
			if notes := strings.Join(p.Notes, "\n"); !strings.Contains(notes, c.note) || strings.Contains(notes, "Risk") != (c.note != "") {
				t.Errorf("notes: %s", notes)
			}
			var inZone Plan
			inZone.refuseMember(member{front: f, conf: parseOnedConf("FEDERATION = [ SERVER_ID = 0 ]")}, 0)
			if (len(inZone.Refusals) > 0) != c.remote {
				t.Errorf("refusals for a server of a zone: %q", inZone.Refusals)
			}
		})
	}
}

func TestAccountCovers(t *testing.T) {
	for host, want := range map[string]bool{
		"%": true, "10.77.0.51": true, "10.77.%": true, "10.77.0.5_": true, "10.77.0.0/255.255.255.0": true, "10.77.0.0/24": true,
		"10.77.0.5": false, "10.77.1.%": false, "10.77.0.0/255.255.255.240": false, "old.example": false, "localhost": false, "": false,
	} {
		if got := accountCovers("oneadmin@"+host, netip.MustParseAddr("10.77.0.51")); got != want {
			t.Errorf("%q: got %v", host, got)
		}
	}
}
