// Package vmfiles has `keepone-host vm-files` keep copies of the files that VMs have only on their hosts, and put them on a
// new host.
//
//	vmfiles.go  runs the commands in the front-end
//	keeper.go   renews the copies
package vmfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Client runs keepone-host in the container of a front-end, as root.
type Client struct {
	Run func(ctx context.Context, argv []string, in io.Reader) (code int, output string, err error)
}

const (
	program = "/usr/local/lib/keepone/keepone-host"
	// vmsAtOnce keeps the output below what a container returns.
	vmsAtOnce = 128
	maxCause  = 200
)

// ErrOutdated means that the front-end lacks keepone-host, or has one that can't copy files.
var ErrOutdated = errors.New("the front-end needs `keepone opennebula setup`")

// run returns the rest of each line that begins with the ID of a VM.
func (c Client) run(ctx context.Context, vms []int, args ...string) (map[int]string, error) {
	const wrongUsage, notFound = 2, 127
	var ids strings.Builder
	for _, vm := range vms {
		fmt.Fprintln(&ids, vm)
	}
	code, output, err := c.Run(ctx, append([]string{program, "vm-files"}, args...), strings.NewReader(ids.String()))
	switch {
	case err != nil:
		return nil, err
	case code == wrongUsage, code == notFound:
		return nil, ErrOutdated
	case code != 0:
		return nil, errors.New(core.Truncate(strings.TrimPrefix(strings.TrimSpace(output), "keepone-host: "), maxCause))
	}
	lines := map[int]string{}
	for line := range strings.Lines(output) {
		id, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if vm, err := strconv.Atoi(id); err == nil {
			lines[vm] = rest
		}
	}
	return lines, nil
}

// Copied returns the files that have a copy, for each of the VMs.
func (c Client) Copied(ctx context.Context, vms []int) (map[int]vmstate.HostFiles, error) {
	copied := map[int]vmstate.HostFiles{}
	for some := range slices.Chunk(vms, 8*vmsAtOnce) {
		lines, err := c.run(ctx, some, "list")
		if err != nil {
			return nil, err
		}
		for vm, line := range lines {
			kinds := strings.Fields(line)
			copied[vm] = vmstate.HostFiles{
				Variables: slices.Contains(kinds, "nvram"),
				Kernel:    slices.Contains(kinds, "kernel") || slices.Contains(kinds, "initrd"),
			}
		}
	}
	return copied, nil
}

// Put writes the files of a VM to a host.
func (c Client) Put(ctx context.Context, vm int, host string) error {
	_, err := c.run(ctx, []int{vm}, "put", host)
	return err
}

// renew returns why the copy of a VM was not renewed, or "", for each of the VMs that runs on the host.
func (c Client) renew(ctx context.Context, host string, vms []int) map[int]string {
	failures := map[int]string{}
	for some := range slices.Chunk(vms, vmsAtOnce) {
		lines, err := c.run(ctx, some, "renew", host)
		for _, vm := range some {
			cause, hasFailed := strings.CutPrefix(lines[vm], "failed ")
			switch {
			case err != nil:
				failures[vm] = err.Error()
			case hasFailed:
				failures[vm] = core.Truncate(cause, maxCause)
			case lines[vm] != "":
				failures[vm] = ""
			}
		}
	}
	return failures
}
