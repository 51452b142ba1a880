#!/bin/sh
# Configures Ceph for keepone. Run this once on a machine with Ceph's admin key,
# and again when the pools change.
set -e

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
umask 077
ceph auth get-or-create client.keepone > /etc/ceph/ceph.client.keepone.keyring.new
ceph auth caps client.keepone \
  mon 'profile rbd, allow command "osd blocklist" with blocklistop=rm, allow command "osd down", allow command "osd set-group" with flags=noout, allow command "osd unset-group" with flags=noout' \
  osd 'profile rbd pool=data, profile rbd pool=rbd' \
  mgr 'allow r'
mv /etc/ceph/ceph.client.keepone.keyring.new /etc/ceph/ceph.client.keepone.keyring
# Copy this file to the same place on every node.

# Settings for a Ceph whose monitors or OSDs run on keepone's nodes. Ceph then
# recovers sooner after the loss of a node. They affect all of Ceph's clients.
# Delete those that you do not want.

# paxos_propose_interval: 0.25 s instead of 1 s.
#   Benefit: Ceph's maps can change four times a second. A failover needs
#            several changes, one after the other.
#   Risk: While many OSDs start or fail, the monitors write more maps. Their
#         disks should be SSDs.
ceph config set mon paxos_propose_interval 0.25

# mon_election_timeout: 2 s instead of 5 s.
#   Benefit: Without the monitor of a lost node, the others elect a leader in
#            2 s. This matters if keepone can't prove that the node is off, for
#            example because its BMC lost power too.
#   Risk: If messages between monitors take longer than 2 s, elections are
#         repeated.
ceph config set mon mon_election_timeout 2

# mon_lease: 2 s instead of 5 s.
#   Benefit: Monitors notice a lost monitor after 4 s instead of 10 s. This
#            matters in the same case.
#   Risk: A monitor that pauses for more than 4 s, for example because its disk
#         is slow, causes an election. Ceph's maps can't change meanwhile.
ceph config set mon mon_lease 2

# osd_heartbeat_grace: 10 s instead of 20 s.
#   Benefit: Ceph notices lost OSDs after 10 s instead of 20 s. This matters in
#            the same case.
#   Risk: An OSD that pauses for more than 10 s, for example under heavy load,
#         is marked down and has to recover.
ceph config set global osd_heartbeat_grace 10
