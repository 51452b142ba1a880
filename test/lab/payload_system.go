package lab

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// systemConfig is namespaceConfig for a container with systemd.
const systemConfig = `lxc.mount.auto = proc:mixed sys:mixed cgroup:rw:force
lxc.tty.max = 0
lxc.pty.max = 64
lxc.apparmor.profile = unconfined
`

// onedDrivers and monitordDrivers are the programs and arguments of the drivers of OpenNebula 7.4,
// in the order of their start.
var (
	onedDrivers = []string{
		"one_hm -p 2101", "one_vmm_exec kvm", "one_vmm_exec lxc", "one_vmm_exec qemu", "one_tm -t 15", "one_auth_mad --authn ssh",
		"one_datastore -t 15", "one_market -t 15", "one_ipam -t 1", "one_sched -t 15", "onemonitord -c monitord.conf",
	}
	monitordDrivers = []string{"one_im_ssh kvm", "one_im_ssh lxc", "one_im_ssh qemu"}
)

// DriverDir has the scripts of OpenNebula's drivers. They are for bash, and run their driver with
// the lowest priority.
const (
	DriverDir    = "/usr/lib/one/mads"
	driverScript = "#!/bin/bash\nexec nice -n 19 /usr/bin/" + FrontendProgram + " driver\n"
)

// onedUnit has the dependencies of OpenNebula's own unit.
const onedUnit = `[Unit]
Description=Stand-in for oned
After=network.target remote-fs.target mariadb.service mysql.service

[Service]
Type=notify
User=oneadmin
Group=oneadmin
ExecStart=/usr/bin/oned -f
Restart=on-failure
RestartSec=5
`

// writeSystem writes a whole Debian system in which systemd starts the front-end as oned.
func (p Payload) writeSystem(t *tarWriter, name string) {
	t.file("config", p.config(systemConfig, name), 0o644)
	t.tree("rootfs", p.System)
	for path, line := range map[string]string{"etc/passwd": oneadminUser, "etc/group": oneadminGroup} {
		text, err := os.ReadFile(filepath.Join(p.System, path))
		t.fail(err)
		t.file("rootfs/"+path, string(text)+line, 0o644)
	}
	t.file("rootfs/etc/hostname", name+"\n", 0o644)
	for _, unit := range []string{"getty.target", "console-getty.service"} {
		t.link("rootfs/etc/systemd/system/"+unit, "/dev/null")
	}
	t.file("rootfs/usr/lib/systemd/system/opennebula.service", onedUnit, 0o644)
	t.link("rootfs/etc/systemd/system/multi-user.target.wants/opennebula.service", "/usr/lib/systemd/system/opennebula.service")
	t.file("rootfs/usr/lib/systemd/system/opennebula-flow.service", "[Service]\nExecStart=/bin/sleep infinity\n", 0o644)
	t.link("rootfs/etc/systemd/system/multi-user.target.wants/opennebula-flow.service", "/usr/lib/systemd/system/opennebula-flow.service")
	t.link("rootfs/usr/bin/oned", FrontendProgram)
	if p.ReachesHosts {
		t.link("rootfs/usr/local/sbin/runuser", "/usr/bin/"+FrontendProgram)
	}
	for _, dir := range []string{"rootfs/var/lib/one", "rootfs/var/lib/one/.one"} {
		t.header(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755, Uid: oneadmin, Gid: oneadmin})
	}
	backend := "sqlite"
	if p.MariaDB {
		backend = "mysql"
		t.file("rootfs/var/lib/one/mysql", "oneadmin@unix(/run/mysqld/mysqld.sock)/opennebula\n", 0o644)
		t.file("rootfs/etc/mysql/mariadb.conf.d/lab.cnf", "[mysqld]\ninit_file = /etc/mysql/lab.sql\n", 0o644)
		t.file("rootfs/etc/mysql/lab.sql", "CREATE DATABASE IF NOT EXISTS opennebula;\n"+
			"CREATE USER IF NOT EXISTS oneadmin@localhost IDENTIFIED VIA unix_socket;\nGRANT ALL ON opennebula.* TO oneadmin@localhost;\n", 0o644)
	}
	t.file("rootfs/etc/one/oned.conf", fmt.Sprintf("DB = [ BACKEND = %q ]\n", backend)+t.drivers(onedDrivers), 0o644)
	t.file("rootfs/etc/one/monitord.conf", "NETWORK = [ MONITOR_ADDRESS = \"auto\" ]\n"+t.drivers(monitordDrivers), 0o644)
}

// drivers writes the program of each driver, and returns their entries for a configuration file.
func (t *tarWriter) drivers(all []string) string {
	var entries strings.Builder
	for _, line := range all {
		program, arguments, _ := strings.Cut(line, " ")
		fmt.Fprintf(&entries, "MAD = [ EXECUTABLE = %q, ARGUMENTS = %q ]\n", program, arguments)
		if path := "rootfs" + DriverDir + "/" + program; program == "onemonitord" {
			t.link(path, "/usr/bin/"+FrontendProgram)
		} else {
			t.file(path, driverScript, 0o755)
		}
	}
	return entries.String()
}

// tree writes the directories, regular files and links below source, with their owners.
func (t *tarWriter) tree(name, source string) {
	t.fail(filepath.WalkDir(source, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		target, _ := os.Readlink(path) // empty unless it is a link
		h, err := tar.FileInfoHeader(info, target)
		if err != nil {
			return err
		}
		h.Name, h.Uname, h.Gname = name+strings.TrimPrefix(path, source), "", ""
		if t.header(h); t.err != nil || !entry.Type().IsRegular() {
			return t.err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(t.w, f)
		return err
	}))
}

func (t *tarWriter) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}
