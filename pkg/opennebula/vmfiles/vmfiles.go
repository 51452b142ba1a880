// Package vmfiles has `keepone-host vm-files` keep copies of the files that VMs have only on their hosts, and put them on a
// new host.
//
//	vmfiles.go  runs the commands in the front-end
//	keeper.go   renews the copies
//	key.go      the key for the copies of TPMs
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
	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles/store"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Client runs keepone-host in the container of a front-end, as root.
type Client struct {
	Run func(ctx context.Context, argv []string, in io.Reader) (code int, output string, err error)
	// Settings returns the present settings of the store.
	Settings func() Settings
}

// withSettings passes the first two lines of its input to a program as the settings. Arguments would show the key to all users.
const withSettings = "read -r " + store.KeyVariable + "; read -r " + store.TurnVariable + "; export " + store.KeyVariable + " " + store.TurnVariable + `; exec "$0" "$@"`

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
	var input strings.Builder
	settings := c.Settings()
	fmt.Fprintf(&input, "%x\n%s\n", settings.key, settings.turn)
	for _, vm := range vms {
		fmt.Fprintln(&input, vm)
	}
	code, output, err := c.Run(ctx, append([]string{"/bin/sh", "-c", withSettings, program, "vm-files"}, args...), strings.NewReader(input.String()))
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
			copied[vm] = FilesOf(strings.Fields(line))
		}
	}
	return copied, nil
}

// FilesOf reads the kinds of files and the doubt that package store reports for a VM.
func FilesOf(words []string) vmstate.HostFiles {
	var files vmstate.HostFiles
	for _, word := range words {
		switch word {
		case store.KindVariables:
			files.Variables = true
		case store.KindTPM:
			files.TPM = true
		case store.KindKernel, store.KindInitrd:
			files.Kernel = true
		case store.Outdated:
			files.Doubt = vmstate.CopyIsOutdated
		case store.Differs:
			files.Doubt = vmstate.CopyDiffers
		}
	}
	return files
}

// Restore writes the state of a VM to its own host, unless that host has it.
func (c Client) Restore(ctx context.Context, vm int, host string) error {
	_, err := c.run(ctx, []int{vm}, "restore", host)
	return err
}

// Trust lets some VMs start with their copies, whatever doubt there is.
func (c Client) Trust(ctx context.Context, vms []int) error {
	_, err := c.run(ctx, vms, "trust")
	return err
}

// Drop deletes the copies of the state of some VMs, and lets them start without.
func (c Client) Drop(ctx context.Context, vms []int) error {
	_, err := c.run(ctx, vms, "drop")
	return err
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
