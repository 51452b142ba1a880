// Package hostfence fences the hosts of a front-end, after it has checked that they are lost. It also serves the socket of
// OpenNebula's host hook, and manages the guards of standalone hosts.
//
// # The host hook
//
// `fence_host.sh` runs `/usr/local/lib/keepone/keepone-host`, which calls `keeponed` through a socket that only this container has.
// The program keeps working after an upgrade of keepone, and `--check` reports if it is older. For hosts that keepone restarts itself,
// it disables the host before the hook would run.
//
// The hook passes `-m` to `host_error.rb`, which reschedules VMs with their disks. It skips VMs whose system datastore is not shared,
// but also moves VMs that were off. That fails for disks on Ceph, and `reconcile` repairs the result. `-p` is the pause in monitoring
// intervals, which are one minute unless `oned.conf` sets `MONITORING_INTERVAL_HOST`.
//
// keepone assumes that the front-end has lost its own network in two cases: the holder has been without the service's network for 2
// minutes or more, or the host has no guard and OpenNebula reaches no other host except the holder. Monitoring data that still arrives
// prevents the fence, because OpenNebula leaves a host in ERROR for up to 10 minutes after it is back. A datastore's monitor also
// stores data about VMs. If it does so during the 40 seconds of observation, the fence of a dead host is refused, and `reconcile`
// fences it later.
package hostfence
