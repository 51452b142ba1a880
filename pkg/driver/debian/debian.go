// Package debian creates Debian containers for OpenNebula with mmdebstrap, and packs installed packages again.
package debian

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// included are the packages that a front-end needs before those of OpenNebula can be installed.
var included = []string{
	"systemd", "systemd-sysv", "dbus", "ca-certificates", "gnupg", "wget", "iproute2", "iputils-ping", "less", "nano", "netbase",
	"openssh-server", "procps", "logrotate", "cron", "sudo",
}

// masked are units that would configure what keepone or the node configures: the network, and
// devices and terminals that a container does not have.
var masked = []string{
	"systemd-networkd.service", "systemd-networkd.socket", "systemd-resolved.service", "networking.service",
	"systemd-udevd.service", "systemd-timesyncd.service", "getty@tty1.service", "console-getty.service",
}

// ContainerConfig is LXC's configuration of a privileged container with a whole system, as lxc-create
// makes it. keepone adds the network and the paths.
const ContainerConfig = `lxc.include = /usr/share/lxc/config/common.conf
lxc.apparmor.profile = generated
lxc.apparmor.allow_nesting = 1
`

// Container describes a new container.
type Container struct {
	Release    string // such as bookworm
	HostName   string
	ResolvConf string // see ResolvConf
}

// Make installs the container in dir, as config and rootfs. dir must be empty. It has no timeout of its own.
func Make(ctx context.Context, dir string, c Container) error {
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		return errors.New("the program mmdebstrap is missing on this node: run `apt install mmdebstrap`")
	}
	sources, err := aptSources("/", c.Release)
	if err != nil {
		return err
	}
	settings, err := connectionSettings(ctx)
	if err != nil {
		return err
	}
	root := filepath.Join(dir, "rootfs")
	if err := bootstrap(ctx, root, c.Release, sources, strings.Join(settings, "")); err != nil {
		return fmt.Errorf("install Debian %s: %w", c.Release, err)
	}
	settings = slices.DeleteFunc(settings, func(setting string) bool { return !worksInContainer(setting) })
	if len(settings) > 0 {
		if err := write(filepath.Join(root, settingsFile), strings.Join(settings, "")); err != nil {
			return err
		}
	}
	// Its options were for the installation: without them apt installs recommended packages, and dpkg
	// syncs what it writes.
	for _, path := range []string{"etc/apt/apt.conf.d/99mmdebstrap", "etc/dpkg/dpkg.cfg.d/99mmdebstrap"} {
		if err := os.Remove(filepath.Join(root, path)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("configure container: %w", err)
		}
	}
	return c.configure(dir, root)
}

// bootstrap runs mmdebstrap with the node's settings of apt, and the files that the sources need.
func bootstrap(ctx context.Context, root, release string, sources []string, settings string) error {
	options, err := os.CreateTemp(filepath.Dir(root), "apt-") // not arguments, because a proxy may have a password
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(options.Name()) }()
	_, err = options.WriteString(settings + "Apt::Install-Recommends \"false\";\n")
	if err := errors.Join(err, options.Close()); err != nil {
		return err
	}
	argv := []string{
		"mmdebstrap", "--mode=root", "--variant=minbase", "--include=" + strings.Join(included, ","),
		"--aptopt=" + options.Name(), "--dpkgopt=force-unsafe-io",
	}
	var own []byte
	if len(sources) == 1 {
		own, _ = os.ReadFile(sources[0]) // aptSources has read it
	}
	if files := neededFiles("/", string(own)+settings, len(own) > 0); len(files) > 0 {
		const copyAll = `umask 022; for f in %s; do mkdir -p "$1${f%%/*}" && cp --dereference --preserve=mode "$f" "$1$f" || exit; done`
		argv = append(argv, "--setup-hook="+fmt.Sprintf(copyAll, shell.Join(files...)))
	}
	out, err := program.Run(ctx, slices.Concat(argv, []string{release, root}, sources)...)
	if causes := aptErrors.FindAllString(string(out), maxCauses); err != nil && len(causes) > 0 {
		return errors.New(strings.Join(causes, "; "))
	}
	return err
}

// aptErrors matches the lines in which apt and mmdebstrap name the cause of a failure.
var aptErrors = regexp.MustCompile(`(?m)^E: .*`)

const maxCauses = 3

// configure writes what differs from a machine.
func (c Container) configure(dir, root string) error {
	errs := []error{
		write(filepath.Join(dir, "config"), ContainerConfig),
		write(filepath.Join(root, "etc/hostname"), c.HostName+"\n"),
		write(filepath.Join(root, "etc/hosts"), "127.0.0.1 localhost\n127.0.1.1 "+c.HostName+"\n::1 localhost ip6-localhost ip6-loopback\n"),
		write(filepath.Join(root, "etc/resolv.conf"), c.ResolvConf),
		write(filepath.Join(root, "etc/fstab"), "# keepone mounts the root file system\n"),
	}
	for _, unit := range masked {
		errs = append(errs, replaceByLink(filepath.Join(root, "etc/systemd/system", unit), "/dev/null"))
	}
	for _, file := range BootFiles() {
		path := filepath.Join(root, file.Path)
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o755), write(path, string(file.Text)), os.Chmod(path, file.Mode()))
	}
	return errors.Join(errs...)
}

// write replaces a file, also one that was a link out of the container.
func write(path, text string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("configure container: %w", err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		return fmt.Errorf("configure container: %w", err)
	}
	return nil
}

func replaceByLink(path, target string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("configure container: %w", err)
	}
	return os.Symlink(target, path)
}

// Release returns the code name of this machine's Debian release. ok is false on other systems.
func Release(osRelease string) (name string, ok bool) {
	values := map[string]string{}
	for line := range strings.Lines(osRelease) {
		if key, value, found := strings.Cut(strings.TrimSpace(line), "="); found {
			values[key] = strings.Trim(value, `"'`)
		}
	}
	return values["VERSION_CODENAME"], values["ID"] == "debian" && values["VERSION_CODENAME"] != ""
}

// NodeResolvConf returns ResolvConf of this node's settings.
func NodeResolvConf() (string, error) {
	// systemd-resolved gives programs an address of its own, and writes here what it uses itself.
	text, err := os.ReadFile("/run/systemd/resolve/resolv.conf")
	if errors.Is(err, os.ErrNotExist) {
		text, err = os.ReadFile("/etc/resolv.conf")
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("read name servers: %w", err)
	}
	return ResolvConf(string(text)), nil
}

// ResolvConf returns the lines of a machine's resolv.conf that hold in a container too. Servers on the
// machine's loopback interface are left out. The result is empty if no server is left.
func ResolvConf(text string) string {
	var kept strings.Builder
	found := false
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		switch fields[0] {
		case "nameserver":
			addr, err := netip.ParseAddr(fields[1])
			if err != nil || addr.IsLoopback() {
				continue
			}
			found = true
		case "search", "domain", "options":
		default:
			continue
		}
		kept.WriteString(strings.Join(fields, " ") + "\n")
	}
	if !found {
		return ""
	}
	return kept.String()
}
