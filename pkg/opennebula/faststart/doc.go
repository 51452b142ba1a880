// Package faststart provides the files that make OpenNebula respond sooner after the start of its container. They
// are a unit, drop-ins, and scripts. No file of OpenNebula is changed, so they also apply after its upgrade,
// and they have no effect before it is installed.
//
// docs/dev/decisions/0037-fast-start.md explains the mechanism.
//
// docs/reference/opennebula.md lists the files that the setup installs.
//
// New drivers are covered without another setup if they are bash scripts, as all drivers of OpenNebula 6 and 7 are. `oned` waits for
// any other driver as usual.
//
// `oned` restarts a driver that has exited every 5 seconds. keepone reports a driver that exits during its start, or that is not ready
// after a minute. It checks after each start of the service, and then every minute.
//
// Up to version 7.2, OpenNebula's unit rotates the logs before `oned` starts, and from 6.6 on it also compresses them. keepone does
// not change that, so large logs delay the start. The status, `keepone explain` and notifications separate OpenNebula's start from
// keepone's part of a failover. They need a probe without `action = "warn"` for that.
package faststart
