package cephcli

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// setLeaseProgram sets a read lease of 3 s, which has expired when the default lease of a silent holder ends. Its arguments are the
// pool, and optionally the configuration, the keyring and the user. The monitors accept this option of a pool, but
// `ceph osd pool set` does not offer it. `ceph` itself needs the same module of Python.
const setLeaseProgram = `import json, rados, sys
pool, conf, keyring, user = (sys.argv[1:] + ["", "", None])[:4]
ceph = rados.Rados(conffile=conf, rados_id=user)
ceph.conf_parse_env()
if keyring: ceph.conf_set("keyring", keyring)
ceph.connect()
request = {"prefix": "osd pool set", "pool": pool, "var": "read_lease_interval", "val": "3"}
code, _, text = ceph.mon_command(json.dumps(request), b"")
sys.exit(text if code else 0)`

// python is the interpreter for which a distribution installs that module.
const python = "/usr/bin/python3"

// ShortenReadLease gives a pool a short read lease. Its reads then wait sooner for an OSD that pauses, so it must contain nothing but
// keepone's volumes.
func (c Client) ShortenReadLease(ctx context.Context, pool string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := program.Output(ctx, python, "-c", setLeaseProgram, pool, c.Conf, c.Keyring, c.User); err != nil {
		return fmt.Errorf("shorten the read lease of Ceph's pool %s: %w", pool, err)
	}
	return nil
}

// ShortenLeaseFunction returns ShortenReadLease as the shell function shorten_lease. A failure only costs time, so a script continues.
func ShortenLeaseFunction() string {
	return "shorten_lease() {\n  " + python + " -c " + shell.Quote(setLeaseProgram) + ` "$1" ||
    echo "pool $1 keeps its read lease, which delays a failover after a hang" >&2
}
`
}
