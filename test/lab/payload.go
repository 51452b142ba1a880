package lab

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/debian"
)

// FrontendProgram is the program that represents the front-end. It is in BinDir or beside the lab
// program.
const FrontendProgram = "keepone-frontend"

// Payload describes the container of a service.
type Payload struct {
	Hostname    string // "" means one
	Rootfs      string // value of lxc.rootfs.path; "": not set
	ExtraConfig string // more lines for the container's config
	Credentials string // "user:password" that the front-end requires; "": none
	EmptyFiles  int    // number of files in /var/empty, which use inodes
	// System is a folder from DebianSystem. With it the container has systemd, and the front-end
	// starts as slowly as oned. Without it the container has busybox, and the front-end starts at once.
	System  string
	MariaDB bool // with System: it has the records, instead of SQLite
	// ReachesHosts gives System the stand-in's runuser.
	ReachesHosts bool
	Files        map[string][]byte // more files, by their path in the container

	onMachines bool // the container gets the configuration that keepone writes
}

// namespaceConfig is for nodes in namespaces, which have neither cgroup controllers nor AppArmor of their own.
// The caller adds the network.
const namespaceConfig = `lxc.init.cmd = /sbin/init
lxc.tty.max = 0
lxc.pty.max = 16
lxc.mount.auto = proc:mixed sys:ro
lxc.apparmor.profile = unconfined
`

// initConfig is what initScript needs, and systemd does not: its signals, and the mounts that systemd would make.
const initConfig = `lxc.signal.halt = SIGUSR1
lxc.signal.reboot = SIGTERM
lxc.mount.entry = tmpfs run tmpfs rw,nodev,mode=755 0 0
lxc.mount.entry = tmpfs tmp tmpfs rw,nodev,mode=1777 0 0
`

// initScript is the container's init. It keeps the front-end running and halts on SIGUSR1. The init
// of busybox would call sync(2) at halt. That waits for all file systems of the machine, including
// those of a lab whose storage hangs.
const initScript = `#!/bin/sh
trap 'kill -TERM "$child"; wait "$child"; exit 0' USR1 TERM
hostname -F /etc/hostname
while :; do
	/usr/bin/` + FrontendProgram + ` &
	child=$!
	wait "$child"
	sleep 1
done
`

const (
	// hookFolder has OpenNebula's host hook, and the script that it calls to fence a host.
	hookFolder = "/var/lib/one/remotes/hooks/ft"
	// oneadmin is the user of OpenNebula's programs.
	oneadmin      = 9869
	oneadminUser  = "oneadmin:x:9869:9869::/var/lib/one:/bin/sh\n"
	oneadminGroup = "oneadmin:x:9869:\n"
)

// applets are the names of busybox that the container has.
var applets = []string{
	"bin/sh", "bin/ls", "bin/cat", "bin/ip", "bin/ps", "bin/hostname", "bin/sleep", "bin/echo", "bin/kill", "bin/ping",
	"bin/mount", "bin/umount", "bin/touch", "bin/rm", "bin/dd", "bin/true", "bin/false", "sbin/halt", "sbin/poweroff", "sbin/reboot",
	"bin/tail", "bin/stat", "bin/sha256sum", "bin/mktemp", "bin/ln", "bin/mv", "bin/chmod", "bin/mkdir", "bin/rmdir",
	"bin/tr", "bin/grep", "bin/sed", "bin/cut",
}

// Tarball writes a container directory as a tar file: config and rootfs/.
func (l *Lab) Tarball(path string, p Payload) (err error) {
	frontend, err := l.frontend()
	if err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("make tarball: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	t := &tarWriter{w: tar.NewWriter(f)}
	p.onMachines = l.opts.Machines && p.Rootfs == "" // keepone sets the path itself, so the others are not its containers
	p.write(t)
	t.file("rootfs/etc/hosts", l.hostNames(), 0o644)
	t.copy("rootfs/usr/bin/"+FrontendProgram, frontend)
	if t.err == nil {
		t.err = t.w.Close()
	}
	if t.err != nil {
		return fmt.Errorf("write tarball: %w", t.err)
	}
	return nil
}

func (l *Lab) frontend() (string, error) {
	for _, dir := range []string{l.BinDir, filepath.Dir(l.ns.exe)} {
		if path := filepath.Join(dir, FrontendProgram); present(path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("find %s: it is not in %s; make binaries builds it", FrontendProgram, l.BinDir)
}

func (p Payload) write(t *tarWriter) {
	if name := cmp.Or(p.Hostname, "one"); p.System != "" {
		p.writeSystem(t, name)
	} else {
		p.writeBusybox(t, name)
	}
	t.file("rootfs"+hookFolder+"/host_error.rb", "#!/bin/sh\nexec /usr/bin/"+FrontendProgram+" host-error\n", 0o755)
	t.file("rootfs"+hookFolder+"/fence_host.sh", "#!/bin/sh\necho no fence device is set up\nexit 1\n", 0o755)
	if p.Credentials != "" {
		t.owned("rootfs/var/lib/one/.one/one_auth", p.Credentials+"\n", 0o600, oneadmin)
	}
	t.dir("rootfs/var/empty")
	for i := range p.EmptyFiles {
		t.file(fmt.Sprintf("rootfs/var/empty/%d", i), "", 0o644)
	}
	for path, text := range p.Files {
		mode := int64(0o755)
		if strings.HasPrefix(path, "/etc/") && !strings.HasPrefix(string(text), "#!") {
			mode = 0o644
		}
		t.file("rootfs"+path, string(text), mode)
	}
}

// config returns the container's configuration. On virtual machines that of `keepone volume create` and
// `keepone adopt` replaces inNamespaces.
func (p Payload) config(inNamespaces, name string) string {
	config := inNamespaces
	if p.onMachines {
		config = debian.ContainerConfig
	}
	config += "lxc.uts.name = " + name + "\n"
	if p.System == "" {
		config += initConfig
	}
	if p.Rootfs != "" {
		config += "lxc.rootfs.path = " + p.Rootfs + "\n"
	}
	return config + p.ExtraConfig
}

// writeBusybox writes a small system in which a script keeps the front-end running.
func (p Payload) writeBusybox(t *tarWriter, name string) {
	t.file("config", p.config(namespaceConfig, name), 0o644)
	for _, dir := range []string{
		"", "bin", "sbin", "usr", "usr/bin", "etc", "dev", "proc", "sys", "run", "tmp", "root", "var", "var/lib", "var/lib/one",
		"var/lib/one/.one", "var/lib/one/remotes", "var/lib/one/remotes/hooks", "var/lib/one/remotes/hooks/ft", "var/log",
	} {
		t.dir("rootfs/" + dir)
	}
	t.file("rootfs/etc/hostname", name+"\n", 0o644)
	t.file("rootfs/etc/passwd", "root::0:0:root:/root:/bin/sh\n"+oneadminUser, 0o644)
	t.file("rootfs/etc/group", "root:x:0:\n"+oneadminGroup, 0o644)
	t.file("rootfs/sbin/init", initScript, 0o755)
	busybox, err := exec.LookPath("busybox")
	t.fail(err)
	t.copy("rootfs/bin/busybox", busybox)
	t.link("rootfs/usr/bin/runuser", FrontendProgram) // the container logs in to hosts with it
	for _, applet := range applets {
		t.link("rootfs/"+applet, strings.Repeat("../", strings.Count(applet, "/"))+"bin/busybox")
	}
}

// tarWriter keeps the first error.
type tarWriter struct {
	w   *tar.Writer
	err error
}

func (t *tarWriter) header(h *tar.Header) {
	if t.err == nil {
		t.err = t.w.WriteHeader(h)
	}
}

func (t *tarWriter) dir(name string) {
	t.header(&tar.Header{Typeflag: tar.TypeDir, Name: strings.TrimSuffix(name, "/") + "/", Mode: 0o755})
}

func (t *tarWriter) link(name, target string) {
	t.header(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777})
}

func (t *tarWriter) file(name, text string, mode int64) { t.owned(name, text, mode, 0) }

func (t *tarWriter) owned(name, text string, mode int64, user int) {
	t.header(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(text)), Mode: mode, Uid: user, Gid: user})
	if t.err == nil {
		_, t.err = io.WriteString(t.w, text)
	}
}

func (t *tarWriter) copy(name, source string) {
	if t.err != nil {
		return
	}
	text, err := os.ReadFile(source)
	if err != nil {
		t.err = err
		return
	}
	t.file(name, string(text), 0o755)
}
