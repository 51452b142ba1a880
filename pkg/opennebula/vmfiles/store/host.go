package store

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"
	"strconv"
	"strings"
	"sync"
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

// describeScript prints what is needed of each domain that runs. It takes the commands for virsh.
const describeScript = `timeout 10 virsh --readonly --quiet --connect qemu:///system "$1" 2>/dev/null |
sed -n -e '/^<domain /s/.*/<domain>/p' -e '/^  <name>/p' -e '/^  <uuid>/p' -e '/^  <os[ >]/,/^  <\/os>/p' \
	-e 's/^ *<one:system_datastore>\(.*\)<\/one:system_datastore>$/<directory>\1<\/directory>/p' \
	-e "/^      <backend type='emulator'/s/.*/<tpm\/>/p" -e '/^<\/domain>/p'`

// stampFormat describes a file for stat. The size comes first.
const stampFormat = "%s %i %y"

// stampScript takes pairs of a file and its mark. It prints the stamp of the first and the content of the second, each in a line.
const stampScript = `while [ $# -gt 0 ]; do
	[ -f "$1" ] && [ -r "$1" ] && stat -L -c '` + stampFormat + `' "$1" || echo missing
	echo $(head -c 200 "$2" 2>/dev/null); shift 2
done`

// maxListing limits the output of describeScript and stampScript.
const maxListing = 4 << 20

// foundFile is a file on a host. One that is missing or not readable has no Stamp.
type foundFile struct {
	File
	mark []string // the checksums of the copies from which it descends
}

// list returns the files of each of the VMs that runs on the host.
func (h Host) list(ctx context.Context, vms []int) (map[int][]foundFile, error) {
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
	var all []*foundFile
	var paths []string
	for _, vm := range vms {
		for i, file := range files[vm] {
			all = append(all, &files[vm][i])
			paths = append(paths, cmp.Or(file.Live, file.Path), file.Path+markSuffix)
		}
	}
	if len(all) == 0 {
		return files, nil
	}
	if err := h.run(ctx, nil, &limitedWriter{&stamps, maxListing}, stampScript, paths...); err != nil {
		return nil, err
	}
	lines := strings.Split(strings.TrimSuffix(stamps.String(), "\n"), "\n")
	if len(lines) != len(paths) {
		return nil, fmt.Errorf("the host describes %d of %d files", len(lines), len(paths))
	}
	for i, file := range all {
		if _, err := fmt.Sscan(lines[2*i], &file.Size); err == nil {
			file.Stamp = lines[2*i]
		}
		file.mark = strings.Fields(lines[2*i+1])
	}
	return files, nil
}

// Copyable returns the kinds of files that Renew could copy, for each of the VMs that runs on the host. It changes nothing.
func (h Host) Copyable(ctx context.Context, vms []int) (map[int][]string, error) {
	listed, err := h.list(ctx, vms)
	maySaveTPM := sync.OnceValue(func() bool { return h.run(ctx, nil, io.Discard, requireTPM) == nil })
	kinds := map[int][]string{}
	for vm, files := range listed {
		for _, file := range files {
			if file.Stamp == "" || (file.Kind == KindTPM && !maySaveTPM()) { // Renew copies all files of a VM or none
				delete(kinds, vm)
				break
			}
			kinds[vm] = append(kinds[vm], file.Kind)
		}
	}
	return kinds, err
}

// parseDomains reads the output of describeScript.
func parseDomains(text io.Reader) (map[int][]foundFile, error) {
	files := map[int][]foundFile{}
	decoder := xml.NewDecoder(text)
	for {
		var domain struct {
			Name      string    `xml:"name"`
			UUID      string    `xml:"uuid"`
			Directory string    `xml:"directory"`
			NVRAM     string    `xml:"os>nvram"`
			Kernel    string    `xml:"os>kernel"`
			Initrd    string    `xml:"os>initrd"`
			TPM       *struct{} `xml:"tpm"`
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
		add := func(file File) { files[vm] = append(files[vm], foundFile{File: file}) }
		if isPlainPath(domain.NVRAM) { // the VM writes that file anyway, wherever it is
			add(File{Kind: KindVariables, Path: domain.NVRAM})
		}
		if domain.TPM != nil && isInDirectoryOf(vm, path.Join(domain.Directory, "tpm")) {
			add(File{Kind: KindTPM, Path: path.Join(domain.Directory, "tpm", tpmFile), Live: path.Join(TPMStates, domain.UUID, "tpm2", tpmFile)})
		}
		for _, file := range []File{{Kind: KindKernel, Path: domain.Kernel}, {Kind: KindInitrd, Path: domain.Initrd}} {
			if isInDirectoryOf(vm, file.Path) {
				add(file)
			}
		}
	}
}

func isPlainPath(file string) bool {
	return path.IsAbs(file) && !strings.Contains(file, "/../") && !strings.Contains(file, "\n")
}

// isInDirectoryOf reports whether a path is DATASTORE_LOCATION/DATASTORE/VM/NAME.
func isInDirectoryOf(vm int, file string) bool {
	dir := path.Dir(file)
	_, err := strconv.Atoi(path.Base(path.Dir(dir)))
	return isPlainPath(file) && err == nil && path.Base(dir) == strconv.Itoa(vm)
}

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
