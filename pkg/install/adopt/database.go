package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// databaseTimeout applies to this node's connection to a database on another machine.
const databaseTimeout = 5 * time.Second

// databaseProbe is what was found out about a database server that oned.conf names by a host name or address.
type databaseProbe struct {
	addresses []netip.Addr // of the server, as the old machine resolves its name
	port      string
	account   string // that the server grants to the old machine, such as oneadmin@10.0.0.%
	noAccount error  // why account is unknown
	noRoute   error  // why this node can't connect to the server
}

// accountScript prints the account that the database server grants to this machine. The password is its input, so
// that no process list shows it.
const accountScript = `client=$(command -v mariadb || command -v mysql) || { echo "neither mariadb nor mysql is installed there" >&2; exit 1; }
IFS= read -r MYSQL_PWD
export MYSQL_PWD
exec timeout 20 "$client" --no-defaults --batch --skip-column-names --host="$1" --port="$2" --user="$3" --execute='SELECT CURRENT_USER()'`

// namesDatabaseHost reports whether oned connects to its database through a name or address other than the loopback.
func (f Front) namesDatabaseHost() bool {
	at := f.Database.Server
	isLocal := at == "" || strings.EqualFold(at, "localhost") || isLoopback(at)
	_, hasServer := backends[f.Database.Backend]
	return hasServer && !isLocal
}

// ownDatabaseAddress returns the address of the old machine to which the name of the database server resolves.
func (f Front) ownDatabaseAddress() (netip.Addr, bool) {
	for _, address := range f.probe.addresses {
		if address.IsLoopback() || f.has(address) {
			return address, true
		}
	}
	return netip.Addr{}, false
}

// hasRemoteDatabase reports whether the database is on another machine.
func (f Front) hasRemoteDatabase() bool {
	_, isOwn := f.ownDatabaseAddress()
	return f.namesDatabaseHost() && !isOwn
}

// probeDatabase checks what the container will need of the database server. It changes nothing.
func (m Machine) probeDatabase(ctx context.Context, f Front) (databaseProbe, error) {
	host := f.Database.Server
	conf, err := m.readOnedConf(ctx)
	if err != nil {
		return databaseProbe{}, err
	}
	p := databaseProbe{port: fmt.Sprint(f.databasePort())}
	if p.addresses, err = m.resolve(ctx, host); err != nil || len(p.addresses) == 0 {
		return p, err
	}
	p.noAccount = errors.New("only its server can read pg_hba.conf")
	if f.Database.Backend == "mysql" {
		const byDefault = "oneadmin" // oned's user and password
		password := strings.NewReader(cmp.Or(conf.value("DB", "PASSWD"), byDefault) + "\n")
		account, err := m.Run(ctx, password, "sh", "-c", accountScript, "sh", host, p.port, cmp.Or(conf.value("DB", "USER"), byDefault))
		p.account, p.noAccount = strings.TrimSpace(account), err
	}
	dialer := net.Dialer{Timeout: databaseTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(p.addresses[0].String(), p.port))
	if err == nil {
		err = conn.Close()
	}
	p.noRoute = err
	return p, nil
}

// resolve returns the addresses of a host according to the old machine, or none if the name is unknown there.
func (m Machine) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address}, nil
	}
	out, err := m.Run(ctx, nil, "getent", "ahosts", "--", host)
	var unknown *exitError
	if err != nil && !errors.As(err, &unknown) {
		return nil, fmt.Errorf("resolve %s on the old machine: %w", host, err)
	}
	var found []netip.Addr
	for line := range strings.Lines(out) {
		text, _, _ := strings.Cut(line, " ")
		if address, err := netip.ParseAddr(text); err == nil && !slices.Contains(found, address) {
			found = append(found, address)
		}
	}
	return found, nil
}

// database decides whether the container can use the database, and names the risks of one on another machine.
func (p *Plan) database(f Front, service core.ServiceSpec) {
	if !f.namesDatabaseHost() {
		return
	}
	at := f.Database.Server
	if len(f.probe.addresses) == 0 {
		p.refuse("%s can't resolve the name of its database server, %s, so the container could not either. Add the name to DNS, or to /etc/hosts there", f.Host, at)
		return
	}
	if address, isOwn := f.ownDatabaseAddress(); isOwn {
		if !address.IsLoopback() && !slices.Contains(p.Yield, address) {
			p.refuse("the database is on %s itself, but oned connects to it at %s, which the container will not have. "+
				"Set SERVER = \"localhost\" in the section DB of %s, and restart OpenNebula", f.Host, address, onedConfPath)
		}
		return
	}
	p.note("Risk: the database stays on %s, and the front-end fails when that machine does. keepone can't cut a node off from it, so a failover "+
		"needs a BMC or a watchdog. Snapshots, rollbacks and backups of the volume omit the database, and a rehearsal can't reach it. "+
		"--undo keeps all changes to it.", at)
	if f.hasNoCluster {
		return
	}
	var own []netip.Addr
	for _, prefix := range service.Network.Addresses {
		own = append(own, prefix.Addr())
	}
	switch {
	case f.probe.noAccount != nil:
		p.note("The database account could not be checked on %s: %v. Make sure that %s accepts it from %s.", f.Host, f.probe.noAccount, at, phrase.List(own))
	case !slices.ContainsFunc(own, func(address netip.Addr) bool { return accountCovers(f.probe.account, address) }):
		p.note("Warning: %s logs in to the database as %s, which does not match %s. Unless another account does, the new front-end will not start. "+
			"Before the switch, create the same user for that address on %s, with the same password and grants.", f.Host, f.probe.account, phrase.List(own), at)
	default:
		p.note("The database account %s matches the address of the service.", f.probe.account)
	}
	if f.probe.noRoute != nil {
		p.note("Warning: this node can't connect to the database: %v. Make sure that routes and firewalls let %s reach port %s of %s.", f.probe.noRoute, phrase.List(own), f.probe.port, at)
	}
}

// accountCovers reports whether the host part of a database account matches an address. The part is a pattern with
// % and _, or a network with a mask or a prefix length. A host name does not count, because only the server knows
// how it resolves the address.
func accountCovers(account string, address netip.Addr) bool {
	host := account[strings.LastIndex(account, "@")+1:]
	if network, mask, found := strings.Cut(host, "/"); found {
		if dotted := net.ParseIP(mask).To4(); dotted != nil {
			bits, _ := net.IPMask(dotted).Size()
			mask = fmt.Sprint(bits)
		}
		prefix, err := netip.ParsePrefix(network + "/" + mask)
		return err == nil && prefix.Contains(address)
	}
	pattern := strings.NewReplacer("%", ".*", "_", ".").Replace(regexp.QuoteMeta(host))
	matches, err := regexp.MatchString("(?i)^"+pattern+"$", address.String())
	return err == nil && matches
}
