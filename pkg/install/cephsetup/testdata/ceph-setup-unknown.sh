#!/bin/sh
# Configures Ceph for keepone. Run this once on a machine with Ceph's admin key,
# and again when the pools change.
set -e

# Creates each missing pool with the CRUSH rule and the copies of the pool for
# images that has the most copies, or else with Ceph's defaults. It gets a read
# lease of 3 s. Existing pools are not changed.
shorten_lease() {
  /usr/bin/python3 -c 'import json, rados, sys
pool, conf, keyring, user = (sys.argv[1:] + ["", "", None])[:4]
ceph = rados.Rados(conffile=conf, rados_id=user)
ceph.conf_parse_env()
if keyring: ceph.conf_set("keyring", keyring)
ceph.connect()
request = {"prefix": "osd pool set", "pool": pool, "var": "read_lease_interval", "val": "3"}
code, _, text = ceph.mon_command(json.dumps(request), b"")
sys.exit(text if code else 0)' "$1" ||
    echo "pool $1 keeps its read lease, which delays a failover after a hang" >&2
}
create_pool() {
  pools=$(ceph osd pool ls)
  if printf '%s\n' "$pools" | grep -qxF -- "$1"; then return; fi
  pools=$(ceph osd pool ls detail)
  set -- "$1" $(printf '%s\n' "$pools" | tr -d "'" | awk '
    $4 == "replicated" && / application [^ ]*rbd/ && $6 > size {
      model = $3; size = $6; min_size = $8
    }
    END {
      half = size - int(size / 2)
      if (size) print model, size, (min_size > half ? min_size : half)
    }')
  if [ $# = 1 ]; then
    ceph osd pool create "$1"
  else
    rule=$(ceph osd pool get "$2" crush_rule)
    ceph osd pool create "$1" --rule "${rule#crush_rule: }" --size "$3"
    ceph osd pool set "$1" min_size "$4"
  fi
  rbd pool init "$1"
  shorten_lease "$1"
}
create_pool 'rbd'

# The user client.keepone. It keeps its key, and these caps replace its current
# ones. They permit it to:
# - use images, and put a lost node's client on the blocklist
# - release a host from its storage fence, and replace a blocklist entry that
#   would expire too soon
# - mark the OSDs of a lost node down
# - keep the data on the OSDs of a node that is powered off for a roll or a low
#   battery
# - clear the noout flag again
# - use the pools of the volumes
# - check whether data would become unavailable, before a power-off
# Only the pools in the cluster document are known: Ceph was not queried. If an
# image has its data in another pool, or was cloned from one, add --pool POOL.
umask 077
ceph auth get-or-create client.keepone > /etc/ceph/ceph.client.keepone.keyring.new
ceph auth caps client.keepone \
  mon 'profile rbd, allow command "osd blocklist" with blocklistop=rm, allow command "osd down", allow command "osd set-group" with flags=noout, allow command "osd unset-group" with flags=noout' \
  osd 'profile rbd pool=rbd namespace=cloud' \
  mgr 'allow r'
mv /etc/ceph/ceph.client.keepone.keyring.new /etc/ceph/ceph.client.keepone.keyring
# Copy this file to the same place on every node.
