package store

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// Host runs a shell script on a KVM host, as OpenNebula's user.
type Host func(ctx context.Context, script string, in io.Reader, out io.Writer) error

// OverSSH returns a host as OpenNebula's drivers reach it.
func OverSSH(name string) Host {
	return func(ctx context.Context, script string, in io.Reader, out io.Writer) error {
		argv := ssh.AsOneadmin(name, script, "ServerAliveInterval=5")
		login := exec.CommandContext(ctx, argv[0], argv[1:]...)
		var failure bytes.Buffer
		login.Stdin = in
		login.Stdout = out
		login.Stderr = &failure
		login.WaitDelay = time.Second // a shared connection of ssh may keep the pipes open
		err := login.Run()
		if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return fmt.Errorf("%s: %w: %.200s", name, err, strings.Join(strings.Fields(failure.String()), " "))
		}
		return nil
	}
}

// The marks around the output of a script, because a login may print more.
const (
	beginMark = "keepone-begin\n"
	endMark   = "keepone-end\n"
)

// run runs a script with arguments, and writes only the script's own output to out.
func (h Host) run(ctx context.Context, in io.Reader, out io.Writer, script string, args ...string) error {
	text := "set -e; export LC_ALL=C; echo keepone-begin\n" + script + "\necho keepone-end"
	words := []string{"sh", "-c", shell.Quote(text), "sh"}
	for _, arg := range args {
		words = append(words, shell.Quote(arg))
	}
	marked := &markedOutput{out: out}
	if err := h(ctx, strings.Join(words, " "), in, marked); err != nil {
		return err
	}
	if !marked.hasBegun || string(marked.pending) != endMark {
		return errors.New("the output of the host is incomplete")
	}
	return nil
}

// markedOutput passes on what comes after beginMark, and holds back enough for endMark.
type markedOutput struct {
	out      io.Writer
	hasBegun bool
	pending  []byte
}

func (m *markedOutput) Write(data []byte) (int, error) {
	m.pending = append(m.pending, data...)
	if !m.hasBegun {
		_, rest, found := bytes.Cut(m.pending, []byte(beginMark))
		if !found {
			m.pending = m.pending[max(len(m.pending)-len(beginMark), 0):]
			return len(data), nil
		}
		m.hasBegun, m.pending = true, rest
	}
	ready := max(len(m.pending)-len(endMark), 0)
	_, err := m.out.Write(m.pending[:ready])
	m.pending = m.pending[ready:]
	return len(data), err
}

// describeScript prints the element os of each domain that runs. It takes the commands for virsh.
const describeScript = `timeout 10 virsh --readonly --quiet --connect qemu:///system "$1" 2>/dev/null |
sed -n -e '/^<domain /s/.*/<domain>/p' -e '/^  <name>/p' -e '/^  <os[ >]/,/^  <\/os>/p' -e '/^<\/domain>/p'`

// stampFormat describes a file for stat. The size comes first.
const stampFormat = "%s %i %y"

// stampScript prints one line for each of its arguments.
const stampScript = `for file in "$@"; do [ -f "$file" ] && stat -L -c '` + stampFormat + `' "$file" || echo missing; done`

// maxListing limits the output of describeScript and stampScript.
const maxListing = 4 << 20

// list returns the files that the VMs have in their own directories, for each VM that runs on the host. A file that is
// missing has no Stamp.
func (h Host) list(ctx context.Context, vms []int) (map[int][]File, error) {
	var commands strings.Builder
	for _, vm := range vms {
		fmt.Fprintf(&commands, "dumpxml one-%d;", vm)
	}
	var described, stamps bytes.Buffer
	if err := h.run(ctx, nil, &limitedWriter{&described, maxListing}, describeScript, commands.String()); err != nil {
		return nil, err
	}
	files, err := parseDomains(&described)
	if err != nil {
		return nil, err
	}
	var all []*File
	var paths []string
	for _, vm := range vms {
		for i := range files[vm] {
			all = append(all, &files[vm][i])
			paths = append(paths, files[vm][i].Path)
		}
	}
	if len(all) == 0 {
		return files, nil
	}
	if err := h.run(ctx, nil, &limitedWriter{&stamps, maxListing}, stampScript, paths...); err != nil {
		return nil, err
	}
	lines := strings.Split(strings.TrimSuffix(stamps.String(), "\n"), "\n")
	if len(lines) != len(all) {
		return nil, fmt.Errorf("the host describes %d of %d files", len(lines), len(all))
	}
	for i, line := range lines {
		if _, err := fmt.Sscan(line, &all[i].Size); err == nil {
			all[i].Stamp = line
		}
	}
	return files, nil
}

// parseDomains reads the output of describeScript.
func parseDomains(text io.Reader) (map[int][]File, error) {
	files := map[int][]File{}
	decoder := xml.NewDecoder(text)
	for {
		var domain struct {
			Name   string `xml:"name"`
			NVRAM  string `xml:"os>nvram"`
			Kernel string `xml:"os>kernel"`
			Initrd string `xml:"os>initrd"`
		}
		err := decoder.Decode(&domain)
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read a domain of libvirt: %w", err)
		}
		vm, err := strconv.Atoi(strings.TrimPrefix(domain.Name, "one-"))
		if err != nil {
			continue
		}
		files[vm] = nil
		for _, file := range []File{{Kind: "nvram", Path: domain.NVRAM}, {Kind: "kernel", Path: domain.Kernel}, {Kind: "initrd", Path: domain.Initrd}} {
			if isInDirectoryOf(vm, file.Path) {
				files[vm] = append(files[vm], file)
			}
		}
	}
}

// isInDirectoryOf reports whether a path is DATASTORE_LOCATION/DATASTORE/VM/NAME. No other file is read or written.
func isInDirectoryOf(vm int, file string) bool {
	if !path.IsAbs(file) || strings.Contains(file, "/../") || strings.Contains(file, "\n") {
		return false
	}
	dir := path.Dir(file)
	_, err := strconv.Atoi(path.Base(path.Dir(dir)))
	return err == nil && path.Base(dir) == strconv.Itoa(vm)
}

// readScript takes a path and its stamp. It fails if the guest has written meanwhile, because the copy could be inconsistent.
const readScript = `cat "$1"
[ "$(stat -L -c '` + stampFormat + `' "$1")" = "$2" ] || { echo the file has changed during the copy >&2; exit 1; }`

// writeScript takes a path, its checksum and the VM's name in libvirt. It replaces what an earlier stay of the VM has left, but
// never the file of a VM that runs.
const writeScript = `running=$(timeout 10 virsh --readonly --quiet --connect qemu:///system list --name)
for name in $running; do [ "$name" != "$3" ] || { echo the VM runs there >&2; exit 1; }; done
mkdir -p "${1%/*}"
umask 007
cat >"$1.keepone"
[ "$(sha256sum <"$1.keepone")" = "$2  -" ] || { rm -f "$1.keepone"; echo the copy has arrived damaged >&2; exit 1; }
mv -f "$1.keepone" "$1"`

// limitedWriter fails once more than left bytes are written.
type limitedWriter struct {
	out  io.Writer
	left int64
}

func (w *limitedWriter) Write(data []byte) (int, error) {
	w.left -= int64(len(data))
	if w.left < 0 {
		return 0, errors.New("the host sends more than expected")
	}
	return w.out.Write(data)
}
