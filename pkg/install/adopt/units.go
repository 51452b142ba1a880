package adopt

import (
	"regexp"
	"slices"
	"strings"
)

// This file decides about the units of the old machine.

// onedUnit is the only unit that keepone knows how to stop and start oned with.
const onedUnit = "opennebula.service"

// Units of the old machine, by what happens to them. A unit that matches no pattern stays on the old machine only,
// so that no service runs twice.
var (
	// Sunstone may run behind a web server, with its sessions in memcached.
	frontUnits = regexp.MustCompile(`^(opennebula.*|mariadb.*|mysql.*|apache2|httpd|nginx|memcached|guacd)\.(service|socket|timer)$`)
	// These belong to every system. old.sh sets the site's jobs for cron, anacron and at aside.
	systemUnits = regexp.MustCompile(`^(systemd-.*|dbus.*|cron|crond|anacron|atd|rsyslog|syslog|ssh|sshd|ssh@.*|sshd@.*|user@.*|user-runtime-dir@.*|session-.*|polkit|` +
		`getty@.*|serial-getty@.*|console-getty|e2scrub.*|fstrim|logrotate|apt-daily.*|dpkg-db-backup|man-db|dnf-makecache|unattended-upgrades|[mp]locate-updatedb|motd-news|update-notifier.*|ua-timer|postfix.*|exim4.*|keepone-adopt.*)\.(service|socket|timer)$`)
	// clusterManagers treat the stop of the front-end as a failure, and start it on another machine.
	clusterManagers = regexp.MustCompile(`^(pacemaker|pacemaker_remote|heartbeat|rgmanager|drbd-reactor|keepalived|ucarp.*)\.service$`)
)

// hardwareUnits work only outside a container. keepone sets the addresses of the container, and the node sets the
// clock.
var hardwareUnits = []string{
	"systemd-networkd.service", "systemd-networkd.socket", "systemd-networkd-wait-online.service", "networking.service", "NetworkManager.service",
	"NetworkManager-wait-online.service", "network.service", "ifupdown-wait-online.service", "systemd-udevd.service", "systemd-udevd-control.socket",
	"systemd-udevd-kernel.socket", "systemd-udev-trigger.service", "systemd-udev-settle.service", "systemd-timesyncd.service", "chrony.service",
	"chronyd.service", "ntp.service", "ntpd.service", "ntpsec.service", "getty.target", "systemd-modules-load.service", "lvm2-monitor.service",
	"multipathd.service", "mdmonitor.service", "smartmontools.service", "smartd.service", "irqbalance.service", "kdump.service", "cloud-init.service",
	"cloud-init-local.service", "cloud-config.service", "cloud-final.service", "qemu-guest-agent.service", "open-vm-tools.service",
}

// units decides which units move into the container, and which stay on the old machine.
func (p *Plan) units(f Front) {
	var alone []string
	jobs := f.jobUnits()
	for _, unit := range f.Units {
		switch {
		case slices.Contains(jobs, unit):
		case frontUnits.MatchString(unit), f.isDatabaseUnit(unit):
			p.Stop = append(p.Stop, unit)
		case !systemUnits.MatchString(unit) && !slices.Contains(hardwareUnits, unit):
			alone = append(alone, unit)
		}
	}
	p.refuseOtherStarters(f)
	p.Mask = slices.Concat(hardwareUnits, alone)
	if len(alone) > 0 {
		p.note("These services stay on %s and do not start in the container: %s.", f.Host, strings.Join(alone, ", "))
	}
	p.Enable = unitsToEnable(f, slices.Concat(p.Stop, f.siteTimers()))
	if len(p.Enable) > 0 {
		p.note("These units run on %s without being enabled, and are enabled in the container: %s.", f.Host, strings.Join(p.Enable, ", "))
	}
	p.Stop = append(p.Stop, jobs...)
}

// refuseOtherStarters refuses a front-end that anything but its own unit starts, because keepone could not keep it stopped.
func (p *Plan) refuseOtherStarters(f Front) {
	for _, manager := range f.clusterManagers() {
		// All servers of a zone are barred from starting, and give up the service's address.
		if f.surveyed && strings.HasPrefix(manager, "keepalived") {
			continue
		}
		p.refuse("%s has %s, which could start OpenNebula or its address on another machine after the switch, so that two front-ends would run. "+
			"Stop and disable it on all machines of that cluster. Then give %[1]s the front-end's address and file systems, and start OpenNebula there with systemctl",
			f.Host, manager)
	}
	for _, unit := range f.onedUnits {
		if unit != onedUnit {
			p.refuse("oned on %s runs in %s, so keepone could not stop it or keep it stopped. Stop it there, remove it from whatever starts it, "+
				"and run `systemctl enable --now opennebula`", f.Host, unit)
			return
		}
	}
	if !slices.Contains(p.Stop, onedUnit) {
		p.refuse("no OpenNebula unit is active on %s that runs oned: start %s with systemctl, so that it can be stopped and started in the same way", f.Host, onedUnit)
	}
}

// clusterManagers returns the units of cluster managers that run, or would start at the next boot.
func (f Front) clusterManagers() []string {
	all := slices.Clone(f.Units)
	for unit, state := range f.unitFiles {
		if state == "enabled" {
			all = append(all, unit)
		}
	}
	all = slices.DeleteFunc(all, func(unit string) bool { return !clusterManagers.MatchString(unit) })
	slices.Sort(all)
	return slices.Compact(all)
}

// unitsToEnable returns the units that move although they are disabled. Somebody has started them by hand, or the hook of a
// zone's leader has, and neither would happen in the container.
func unitsToEnable(f Front, moving []string) []string {
	var all []string
	for _, unit := range moving {
		_, hasTimer := f.unitFiles[strings.TrimSuffix(unit, ".service")+".timer"]
		if f.unitFiles[unit] == "disabled" && !hasTimer {
			all = append(all, unit)
		}
	}
	return all
}
