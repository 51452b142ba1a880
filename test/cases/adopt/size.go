package adopt

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// useMariaDB moves the records of the old front-end into MariaDB.
const useMariaDB = `set -e
systemctl stop opennebula
mariadb -e "CREATE DATABASE opennebula; CREATE USER oneadmin IDENTIFIED BY 'hush'; GRANT ALL ON opennebula.* TO oneadmin"
echo 'oneadmin:hush@unix(/run/mysqld/mysqld.sock)/opennebula' >/var/lib/one/mysql
echo 'DB = [ BACKEND = "mysql", SERVER = "localhost", USER = "oneadmin", PASSWD = "hush", DB_NAME = "opennebula" ]' >/etc/one/oned.conf
systemctl start opennebula`

// adoptMariaDB adopts a front-end whose records are in MariaDB, under load.
func adoptMariaDB(ctx context.Context, s *adoptSite) error {
	s.users.Stop()
	if out, err := s.inOld(ctx, "("+useMariaDB+") && echo ready"); err != nil || !strings.Contains(out, "ready") {
		return fmt.Errorf("use MariaDB: %w: %s", err, out)
	}
	s.users = s.t.Client(ctx, s.Address)
	if _, err := s.users.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return err
	}
	return s.adoptOnce(ctx, "2G")
}

// adoptOnce adopts the front-end and summarizes its downtime and its records.
func (s *adoptSite) adoptOnce(ctx context.Context, size string) error {
	began := time.Now()
	if _, err := s.Keepone(ctx, s.node, "adopt", harness.Target, "--size", size, "--yes"); err != nil {
		return err
	}
	if _, err := s.users.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return err
	}
	gap := s.users.GapAround(began).Length()
	verdict, err := s.verify(ctx)
	if err != nil {
		return err
	}
	if gap > maxDowntime {
		return fmt.Errorf("no record was acknowledged for %s, longer than %s", gap, maxDowntime)
	}
	return s.t.Summarize(fmt.Sprintf("%s downtime=%.1fs", verdict, gap.Seconds()))
}

// maxDowntime is the longest time without a front-end for 2 GiB of which 1 % changes.
const maxDowntime = 30 * time.Second

// fillOld writes 2 GiB on the old machine, and a program that changes 1 % of it every ten seconds.
// One file is a database of 200 MiB of which parts change in place. Others have what a copy may
// lose.
const fillOld = `set -e
mkdir -p /var/lib/one/data
cd /var/lib/one/data
head -c 200M /dev/urandom >database
for i in $(seq 1 180); do head -c 10M /dev/urandom >file$i; done
truncate -s 5G sparse
ln file1 linked
cp /bin/true capable && setcap cap_net_raw+ep capable
setfacl -m u:nobody:r file2
setfattr -n user.note -v kept file3
cat >/usr/bin/busy <<'END'
#!/bin/sh
cd /var/lib/one/data
while ip -o address | grep -q ` + harness.OldAddress + `; do # not in the container
	head -c 10M /dev/urandom >file$(($(date +%s) % 180 + 1))
	head -c 10M /dev/urandom | dd of=database bs=1M conv=notrunc seek=$(($(date +%s) % 190)) 2>/dev/null
	sleep 10
done
END
chmod 755 /usr/bin/busy
printf '[Service]\nExecStart=/usr/bin/busy\n[Install]\nWantedBy=multi-user.target\n' >/etc/systemd/system/opennebula-busy.service
systemctl enable --now opennebula-busy.service`

// attributes prints what a copy must preserve.
const attributes = `export PATH=/usr/sbin:/usr/bin:/sbin:/bin; cd /var/lib/one/data && stat -c '%h %s' linked sparse && du -k sparse | cut -f 1 && getcap capable && getfacl -c file2 && getfattr -d file3; ` +
	`cat database file* | md5sum`

func adoptTwoGiB(ctx context.Context, s *adoptSite) error {
	if out, err := s.inOld(ctx, "("+fillOld+") 2>&1 && echo ready"); err != nil || !strings.Contains(out, "ready") {
		return fmt.Errorf("fill the old machine: %w: %s", err, out)
	}
	if err := s.adoptOnce(ctx, "4G"); err != nil {
		return err
	}
	// Nothing has changed on the old machine since its front-end stopped.
	want, err := s.inOld(ctx, attributes)
	if err != nil {
		return err
	}
	got, err := s.node.Exec(ctx, "chroot", machines.KernelVolume+"/rootfs", "sh", "-c", attributes)
	if err == nil && got != want {
		err = fmt.Errorf("%w: the copy differs:\n%s\ninstead of\n%s", lab.ErrBroken, got, want)
	}
	return err
}
