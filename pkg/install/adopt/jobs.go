package adopt

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file decides about scheduled jobs. A job of the site moves with the front-end. On the old machine it would work with
// outdated data, and a backup job would overwrite the real backup with it. jobs.sh finds the jobs that are files, and old.sh
// sets them aside.

// machineTimers look after the hardware or the storage of the old machine, and stay there.
var machineTimers = regexp.MustCompile(
	`^(md(check|monitor|adm).*|raid-check|zfs.*|btrfs.*|xfs_scrub.*|smart.*|sysstat.*|fwupd.*|ceph.*|snap.*|prometheus-node-exporter.*)\.timer$`)

// siteTimers returns the timers that move with the front-end. It includes those that only start at the next boot.
func (f Front) siteTimers() []string {
	all := slices.Clone(f.Units)
	for _, unit := range slices.Sorted(maps.Keys(f.unitFiles)) {
		if f.unitFiles[unit] == "enabled" && !strings.Contains(unit, "@.") && !slices.Contains(all, unit) {
			all = append(all, unit)
		}
	}
	return slices.DeleteFunc(all, func(unit string) bool {
		isCopied := f.unitFiles[unit] != "transient"
		hasOtherRule := frontUnits.MatchString(unit) || systemUnits.MatchString(unit) || machineTimers.MatchString(unit)
		return !strings.HasSuffix(unit, ".timer") || !isCopied || hasOtherRule
	})
}

// jobUnits returns the site's timers, and the services that the active ones start.
func (f Front) jobUnits() []string {
	timers := f.siteTimers()
	units := slices.Clone(timers)
	for _, timer := range timers {
		service := f.timerServices[timer]
		hasOtherRule := frontUnits.MatchString(service) || systemUnits.MatchString(service)
		if strings.HasSuffix(service, ".service") && !hasOtherRule && !slices.Contains(units, service) {
			units = append(units, service)
		}
	}
	return units
}

// jobs returns the files and timers of the site's jobs.
func (f Front) jobs() []string { return slices.Concat(f.jobFiles, f.siteTimers()) }

// noteJobs names the jobs that move.
func (p *Plan) noteJobs(f Front) {
	if jobs := f.jobs(); len(jobs) > 0 {
		p.note("These scheduled jobs move to the container, and stop on %s at the switch: %s.", f.Host, strings.Join(jobs, ", "))
	}
}

// noteLostJobs names the jobs of a zone's server that the leader lacks.
func (p *Plan) noteLostJobs(server, leader Front) {
	copied := leader.jobs()
	lost := slices.DeleteFunc(server.jobs(), func(job string) bool { return slices.Contains(copied, job) })
	if len(lost) > 0 {
		p.note("These scheduled jobs stop on %s at the switch, and are not copied because %s lacks them: %s.", server.Host, leader.Host, strings.Join(lost, ", "))
	}
}
