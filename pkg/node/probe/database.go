package probe

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// listDatabases makes systemd, if it is the container's init, list the database servers that are installed.
var listDatabases = []string{
	"systemctl", "list-units", "--all", "--type=service", "--plain", "--no-legend", "--no-pager", "mariadb.service", "mysql.service", "mysqld.service", "postgresql@*.service",
}

const (
	// databaseValid is how long the state of a database is cached. Reading it takes two commands in the container.
	databaseValid   = 5 * time.Second
	databaseTimeout = 3 * time.Second // for both
)

// databases distinguishes a wrong password from a database that is down. OpenNebula refuses every login in both cases.
type databases struct {
	mu    sync.Mutex
	known map[core.ServiceName]databaseState
}

type databaseState struct {
	at   time.Time
	down string // why it does not work; empty if it does, or it is not known
	hint string // what else can be wrong than the password
}

// execIn runs a command in the container of a service.
type execIn func(ctx context.Context, service core.ServiceName, argv []string) (code int, output string, err error)

// check returns the state of the database of an OpenNebula that refuses a login. It is at most as old as databaseValid.
func (d *databases) check(ctx context.Context, exec execIn, service core.ServiceName) databaseState {
	d.mu.Lock()
	defer d.mu.Unlock()
	if is := d.known[service]; !is.at.IsZero() && time.Since(is.at) < databaseValid {
		return is
	}
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	is := databaseState{}
	if code, conf, err := exec(ctx, service, oned.ReadConfiguration); err == nil && code == 0 {
		switch db := oned.ParseDatabase(conf); {
		case !db.IsServer():
		case !db.IsLocal():
			is.hint = fmt.Sprintf("If it is correct, check the database on %s: OpenNebula refuses every login without it", db.Server)
		default:
			if code, units, err := exec(ctx, service, listDatabases); err == nil && code == 0 {
				is.down = stoppedDatabase(units)
			}
		}
	}
	is.at = time.Now()
	if d.known == nil {
		d.known = map[core.ServiceName]databaseState{}
	}
	d.known[service] = is
	return is
}

// stoppedDatabase returns the database server that does not run, with its state, from the output of systemctl. It returns
// "" if one runs, is being started, or if none is installed.
func stoppedDatabase(output string) string {
	stopped := ""
	for line := range strings.Lines(output) {
		f := strings.Fields(line)
		switch {
		case len(f) < 4 || f[1] != "loaded":
		case !slices.Contains([]string{"inactive", "failed"}, f[2]):
			return ""
		default:
			stopped = fmt.Sprintf("%s is %s", core.Truncate(f[0], maxUnit), f[2])
		}
	}
	return stopped
}
