// Package support collects what a bug report needs from all nodes.
//
//	parts.go   the files of one node
//	bundle.go  the part in the command line, which writes the archive
//	server.go  the part in keeponed, which serves the files to the other nodes
//
// No part may contain a secret. The lab case operator/day searches an archive for them.
package support

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

const (
	// maxPart keeps a part within one message of the local socket. A longer one loses its beginning.
	maxPart = 2 << 20
	// partTimeout allows for a BMC or a Ceph that does not respond.
	partTimeout = 30 * time.Second
)

// Node is the machine whose parts are read.
type Node struct {
	Keepone string // the path of the command line
	RunDir  string
	// These are nil if keeponed does not run.
	TimeBMCs func(context.Context) string
	Log      *os.File
}

// part is one file in the folder of a node.
type part struct {
	name string
	read func(context.Context, Node) ([]byte, error)
}

const systemScript = `date --iso-8601=seconds; uptime; uname -a; grep PRETTY_NAME /etc/os-release; systemd-detect-virt
cd /sys/class/dmi/id && grep . sys_vendor product_name bios_version
grep . /sys/class/watchdog/*/identity; nproc; free -m; df -h /var/lib /run; timedatectl show -p NTPSynchronized; true`

const packagesScript = `dpkg-query -W keepone 'ceph*' 'librbd*' 'lxc*' 'pacemaker' 'corosync' 'libvirt-daemon' 'qemu-system*' 'fence-agents*' systemd 2>/dev/null | awk 'NF > 1'`

var parts = []part{
	{"version.txt", ofKeepone("--version")},
	{"packages.txt", ofProgram("sh", "-c", packagesScript)},
	{"system.txt", ofProgram("sh", "-c", systemScript)},
	{"network.txt", ofProgram("sh", "-c", "ip -details address; ip route; ip -6 route; cat /proc/net/bonding/* 2>/dev/null; true")},
	// Each node has a view of its own while there is no quorum.
	{"status.txt", ofKeepone("status", "--all")},
	{"status.json", ofKeepone("status", "-o", "json")},
	{"history.json", ofKeepone("history", "--all", "-o", "json")},
	{"keepone.log", readLog},
	{"kernel.log", ofProgram("journalctl", "--no-pager", "--output=short-iso-precise", "--lines=2000", "--priority=warning", "_TRANSPORT=kernel")},
	{"bmc-times.txt", readBMCTimes},
}

// Read returns a part. If that fails, the part says why after whatever was read.
func (n Node) Read(ctx context.Context, name string) ([]byte, error) {
	at := slices.IndexFunc(parts, func(p part) bool { return p.name == name })
	if at < 0 {
		return nil, fmt.Errorf("there is no part %q: the nodes have different versions", name)
	}
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	text, err := parts[at].read(ctx, n)
	if err != nil {
		text = fmt.Appendf(text, "\nIncomplete: %v\n", err)
	}
	return text[max(len(text)-maxPart, 0):], nil
}

func ofProgram(argv ...string) func(context.Context, Node) ([]byte, error) {
	return func(ctx context.Context, _ Node) ([]byte, error) { return output(ctx, argv) }
}

// ofKeepone returns a part with the output of a command. Its exit code 1 only means that the output lists a problem.
func ofKeepone(args ...string) func(context.Context, Node) ([]byte, error) {
	return func(ctx context.Context, n Node) ([]byte, error) {
		text, err := output(ctx, slices.Concat([]string{n.Keepone, "--run-dir", n.RunDir}, args))
		if exit, hasExited := errors.AsType[*exec.ExitError](err); hasExited && exit.Exited() && len(text) > 0 {
			return text, nil
		}
		return text, err
	}
}

func output(ctx context.Context, argv []string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.WaitDelay = time.Second
	text, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w", filepath.Base(argv[0]), err)
	}
	return text, err
}

// readLog returns the end of the journal of keepone's units, or of the file to which keeponed logs without systemd.
func readLog(ctx context.Context, n Node) ([]byte, error) {
	if n.Log != nil {
		if info, err := n.Log.Stat(); err == nil && info.Mode().IsRegular() {
			return readEnd(fmt.Sprintf("/proc/self/fd/%d", n.Log.Fd()), info.Size())
		}
	}
	return output(ctx, []string{
		"journalctl", "--no-pager", "--all", "--output=short-iso-precise", "--lines=10000", "--unit=keeponed", "--unit=keepone-guard", "--unit=keepone-shutdown",
	})
}

func readEnd(path string, size int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	return io.ReadAll(io.NewSectionReader(file, max(size-maxPart, 0), maxPart))
}

func readBMCTimes(ctx context.Context, n Node) ([]byte, error) {
	if n.TimeBMCs == nil {
		return nil, errors.New("only keeponed can query the BMCs")
	}
	return []byte(n.TimeBMCs(ctx)), nil
}
