package adopt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
)

const databaseAddress = "10.77.0.70"

// databaseFiles are the files of a machine that runs only MariaDB.
var databaseFiles = map[string]string{
	"etc/hostname":                          "db\n",
	"etc/systemd/network/eth0.network":      "[Match]\nName=eth0\n[Network]\nAddress=" + databaseAddress + "/24\nIPv6AcceptRA=no\n",
	"etc/mysql/mariadb.conf.d/99-lab.cnf":   "[mysqld]\nbind-address = 0.0.0.0\nskip-name-resolve\n",
	"etc/systemd/system/opennebula.service": "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n",
}

const createDatabase = `systemctl start mariadb && mariadb -e "CREATE DATABASE opennebula;
CREATE USER oneadmin@'10.77.0.%' IDENTIFIED BY 'hu#sh'; GRANT ALL ON opennebula.* TO oneadmin@'10.77.0.%'"`

const useRemoteDatabase = `set -e
systemctl stop opennebula
echo '` + databaseAddress + ` db' >>/etc/hosts
echo 'oneadmin:hu#sh@tcp(db:3306)/opennebula' >/var/lib/one/mysql
printf 'DB = [ BACKEND = "mysql",\n SERVER = "db",\n PORT = 0,\n USER = "oneadmin",\n PASSWD = "hu#sh",\n DB_NAME = "opennebula" ]\n' >/etc/one/oned.conf
systemctl start opennebula`

// adoptRemoteDatabase adopts a front-end whose database stays on another machine. An undo keeps the records that the
// container has written there.
func adoptRemoteDatabase(ctx context.Context, s *adoptSite) error {
	s.users.Stop()
	if err := errors.Join(s.buildMachine(ctx, "db", 70, databaseFiles), s.bootMachine(ctx, "db"), s.awaitMachine(ctx, "db")); err != nil {
		return err
	}
	if out, err := s.inMachine(ctx, "db", createDatabase); err != nil {
		return fmt.Errorf("create the database: %w: %s", err, out)
	}
	if out, err := s.inMachine(ctx, "old", useRemoteDatabase); err != nil {
		return fmt.Errorf("use the database: %w: %s", err, out)
	}
	users := s.t.Client(ctx, s.Address)
	s.users = users
	if _, err := users.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return err
	}
	out, err := s.Keepone(ctx, s.node, "adopt", harness.Target, "--size", "2G", "--yes")
	if err != nil {
		return err
	}
	if err := harness.Contains("keepone adopt", out, []string{"MariaDB or MySQL on db, not copied", "Risk: the database stays on db", "account oneadmin@10.77.0.% matches"}); err != nil {
		return err
	}
	if _, err := users.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return err
	}
	if err := s.AwaitSaid(ctx, time.Minute, s.node, []string{"history"}, "its database is on db"); err != nil {
		return err
	}
	if err := s.undo(ctx); err != nil {
		return err
	}
	verdict, err := users.Verify(ctx)
	if err != nil || len(verdict.Missing) > 0 {
		return errors.Join(err, fmt.Errorf("after the undo: %s", verdict))
	}
	return s.t.Summarize(verdict.String())
}
