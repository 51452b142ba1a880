package adopt

import (
	"context"
	_ "embed" // for the scripts
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/driver/debian"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

var (
	//go:embed jobs.sh
	jobsScript string
	//go:embed inspect.sh
	inspectCommands string
	//go:embed old.sh
	oldCommands string

	inspectScript = jobsScript + inspectCommands
	oldScript     = jobsScript + oldCommands
)

// oldPath is where old.sh is on the old machine.
const oldPath = "/etc/keepone-adopt/old.sh"

// notInstalled is the exit code if the old machine has no old.sh.
const notInstalled = 7

var errNotInstalled = errors.New("the old machine has no record of an adoption")

// wrongState is old.sh's exit code if the machine is not in the state that a command needs.
const wrongState = 6

// ErrState is returned if the old machine refuses a command because of its state. During the last
// copy this means that the old front-end was started again.
var ErrState = errors.New("the old machine refused the command")

// stateError has the reason that old.sh gives.
type stateError string

func (e stateError) Error() string        { return string(e) }
func (e stateError) Is(target error) bool { return target == ErrState } //nolint:errorlint // this is errors.Is

// Inspect returns what is on the old machine. It changes nothing there.
func (m Machine) Inspect(ctx context.Context) (Front, error) {
	greeting, text, err := m.run(ctx, strings.NewReader(inspectScript), "sh", "-s")
	if errors.Is(err, ssh.ErrNoSudo) { // the plan has the refusal
		m.asLogin = true
		greeting, text, err = m.run(ctx, strings.NewReader(inspectScript), "sh", "-s")
	}
	var failed *exitError
	if err != nil && !errors.As(err, &failed) { // the last command of a section may fail
		return Front{}, err
	}
	f, err := parseFront(text)
	if err != nil {
		return f, err
	}
	f.Greeting = phrase.FirstLine(greeting)
	if f.Resolver == "" {
		f.ResolverOfNode = true
		if f.Resolver, err = debian.NodeResolvConf(); err != nil {
			return f, err
		}
	}
	if f.User != "0" {
		return f, nil
	}
	f.Version, f.inZone = m.version(ctx)
	if f.Version != "" {
		f.hosts, f.hostsFailure = m.resolveHosts(ctx)
	}
	if f.namesDatabaseHost() {
		f.probe, err = m.probeDatabase(ctx, f)
	}
	return f, err
}

// version returns OpenNebula's version, or "" if oned does not respond, and whether oned reports that it is a server
// of a zone.
func (m Machine) version(ctx context.Context) (version string, inZone bool) {
	session, err := m.session(ctx)
	if err != nil {
		return "", false
	}
	version, _ = call(ctx, m.dial, "one.system.version", session, nil) // empty after an error
	status, err := m.raftStatus(ctx, session)
	return version, err == nil && status.state != raftSolo
}

// pause stops the front-end, which restarts by itself unless the pause is renewed.
func (m Machine) pause(ctx context.Context) error {
	_, err := m.runScript(ctx, "pause", fmt.Sprint(int(silenceTimeout.Seconds())))
	return err
}

// pauseAndKill is like pause, but does not wait for oned to shut down.
func (m Machine) pauseAndKill(ctx context.Context) error {
	_, err := m.runScript(ctx, "pause", fmt.Sprint(int(silenceTimeout.Seconds())), "kill")
	return err
}

// runScript runs a command of old.sh on the old machine.
func (m Machine) runScript(ctx context.Context, argv ...string) (string, error) {
	const run = `[ -e "$0" ] || exit 7; exec sh "$0" "$@"`
	out, err := m.Run(ctx, nil, append([]string{"sh", "-c", run, oldPath}, argv...)...)
	var failed *exitError
	if errors.As(err, &failed) && failed.code == wrongState {
		return "", stateError(failed.text)
	}
	if errors.As(err, &failed) && failed.code == notInstalled {
		return "", errNotInstalled
	}
	if err != nil {
		return "", fmt.Errorf("%s on the old machine: %w", argv[0], err)
	}
	return strings.TrimSpace(out), nil
}

// installKey installs a dedicated key on the old machine and saves the machine's host keys, so that the adoption can
// continue after a reboot of this node.
func (m Machine) installKey(ctx context.Context, id string) error {
	if _, err := os.Stat(m.keyFile()); errors.Is(err, os.ErrNotExist) {
		fresh := m.keyFile() + ".new"
		_ = os.Remove(fresh) // left by an interruption
		if out, err := exec.CommandContext(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", keyComment(id), "-f", fresh).CombinedOutput(); err != nil {
			return fmt.Errorf("create key: %w: %s", err, out)
		}
		public, err := os.ReadFile(fresh + ".pub")
		if err != nil {
			return fmt.Errorf("create key: %w", err)
		}
		const add = `umask 077; mkdir -p ~/.ssh; printf '%s\n' "$1" >>~/.ssh/authorized_keys`
		login := m
		login.asLogin = true
		if _, err := login.Run(ctx, nil, "sh", "-c", add, "sh", strings.TrimSpace(string(public))); err != nil {
			return fmt.Errorf("add key on the old machine: %w", err)
		}
		if err := os.Rename(fresh, m.keyFile()); err != nil {
			return fmt.Errorf("create key: %w", err)
		}
	}
	keys, err := m.Run(ctx, nil, "sh", "-c", "cat /etc/ssh/ssh_host_*_key.pub")
	if err != nil {
		return fmt.Errorf("read host keys of the old machine: %w", err)
	}
	var known strings.Builder
	for line := range strings.Lines(keys) {
		known.WriteString("keepone-adopt " + line)
	}
	if err := atomicfile.Write(m.hostsFile(), []byte(known.String()), 0o600); err != nil {
		return fmt.Errorf("write host keys: %w", err)
	}
	return nil
}

// install puts old.sh on the old machine, and names the units and addresses of the front-end.
func (m Machine) install(ctx context.Context, id string, p Plan) error {
	const put = `umask 077; mkdir -p /etc/keepone-adopt && cat >"$1.new" && mv "$1.new" "$1"`
	if _, err := m.Run(ctx, strings.NewReader(oldScript), "sh", "-c", put, "sh", oldPath); err != nil {
		return fmt.Errorf("prepare the old machine: %w", err)
	}
	argv := append([]string{"install", id}, p.Stop...)
	lists := [][]netip.Addr{p.Yield}
	if p.isServer {
		lists = append(lists, p.floating)
	}
	for _, addresses := range lists {
		argv = append(argv, "--")
		for _, address := range addresses {
			argv = append(argv, address.String())
		}
	}
	_, err := m.runScript(ctx, argv...)
	return err
}

// now returns the old machine's time.
func (m Machine) now(ctx context.Context) (time.Time, error) {
	text, err := m.Run(ctx, nil, "date", "+%s")
	if err != nil {
		return time.Time{}, fmt.Errorf("read time of the old machine: %w", err)
	}
	seconds, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("read time of the old machine: %w", err)
	}
	return time.Unix(seconds, 0), nil
}

// session returns the credentials of oneadmin in the format of OpenNebula's API.
func (m Machine) session(ctx context.Context) (string, error) {
	text, err := m.Run(ctx, nil, "cat", "/var/lib/one/.one/one_auth")
	if err != nil {
		return "", fmt.Errorf("read the password of oneadmin on the old machine: %w", err)
	}
	return strings.TrimSpace(text), nil
}

// dial connects to oned on the old machine through an SSH tunnel to its loopback address.
func (m Machine) dial(ctx context.Context) (net.Conn, error) {
	if m.isLocal {
		return direct("127.0.0.1")(ctx)
	}
	conn, err := m.client().Dial(ctx, "127.0.0.1:"+onedPort)
	if err != nil {
		return nil, fmt.Errorf("connect to oned: %w", err)
	}
	return conn, nil
}
