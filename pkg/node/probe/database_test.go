package probe

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
)

// loginRefused is what oned 7.4 answers to every call with a wrong password, and also while MariaDB is stopped.
const loginRefused = `<?xml version="1.0"?><methodResponse><params><param><value><array><data><value><boolean>0</boolean></value>` +
	`<value><string>[one.system.version] User couldn't be authenticated, aborting call.</string></value><value><i4>256</i4></value></data></array></value></param></params></methodResponse>`

const mariadbConf = "DB = [ BACKEND = \"mysql\",\n       SERVER  = \"localhost\",\n       PORT    = 0,\n       USER    = \"oneadmin\" ]\nVNC_PORTS = [\n START = 5900\n]\n"

// TestDatabaseIsDown: a wrong password in the cluster document is no failure of the service. A database that is
// down is one, although oned gives the same answer.
func TestDatabaseIsDown(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, loginRefused) }))
	defer server.Close()
	for name, c := range map[string]struct {
		conf, units, user string
		healthy           bool
		says              string
	}{
		"stopped":              {mariadbConf, "mariadb.service loaded inactive dead MariaDB 10.11.6 database server\n", "oneadmin", false, "mariadb.service is inactive"},
		"crashed":              {mariadbConf, "mariadb.service loaded failed failed MariaDB 10.11.6 database server\n", "oneadmin", false, "mariadb.service is failed"},
		"stopped, no login":    {mariadbConf, "mariadb.service loaded inactive dead MariaDB 10.11.6 database server\n", "", false, "mariadb.service is inactive"},
		"running":              {mariadbConf, "mariadb.service loaded active running MariaDB 10.11.6 database server\n", "oneadmin", true, "refuses the password"},
		"running, no login":    {mariadbConf, "mariadb.service loaded active running MariaDB 10.11.6 database server\n", "", true, "refuses the login in"},
		"being started":        {mariadbConf, "mariadb.service loaded activating start MariaDB 10.11.6 database server\n", "oneadmin", true, "refuses the password"},
		"another one is there": {mariadbConf, "mysql.service not-found inactive dead mysql.service\nmariadb.service loaded active running MariaDB\n", "oneadmin", true, "refuses the password"},
		"SQLite":               {"DB = [ BACKEND = \"sqlite\" ]\n", "mariadb.service loaded inactive dead MariaDB\n", "oneadmin", true, "refuses the password"},
		"on another machine":   {strings.ReplaceAll(mariadbConf, "localhost", "db.example.org"), "mariadb.service loaded inactive dead MariaDB\n", "oneadmin", true, "check the database on db.example.org"},
		"no systemd":           {mariadbConf, "", "oneadmin", true, "refuses the password"},
	} {
		t.Run(name, func(t *testing.T) {
			p := Prober{unseal: func(text string) (string, error) { return text, nil }, exec: func(_ context.Context, _ core.ServiceName, argv []string) (int, string, error) {
				if argv[0] == "systemctl" {
					return 0, c.units, nil
				}
				return 0, c.conf, nil
			}}
			err := p.Probe(t.Context(), core.ServiceSpec{
				Name: "one", Network: core.NetworkSpec{Addresses: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8")}},
				Probes: []core.ProbeSpec{{Kind: "opennebula", Port: portOf(server.Listener), Timeout: 5 * time.Second, User: c.user}},
			})
			var found *agent.ProbeError
			if agent.Healthy(err) != c.healthy || (err != nil) != (c.says != "") || err != nil && (!errors.As(err, &found) || !strings.Contains(found.Reason, c.says)) {
				t.Errorf("%v", err)
			}
		})
	}
}
