// Package krbd maps an image with the kernel's own client. The mapping has a client of its own (noshare), so that
// cutting it off harms no guest of this hypervisor, and it needs no process.
package krbd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

const (
	// lockSeconds is the timeout for another client's lock. By default krbd waits indefinitely.
	lockSeconds = 5
	// requestSeconds is the timeout for a request that gets no response from Ceph, or that waits for space in a
	// pool or for the end of a pause. The kernel does not distinguish these cases. Without a timeout, a stop could
	// not kill processes that hang. It is longer than Ceph's recovery from a dead OSD (20 s). dmcache repeats the
	// request, so that the volume survives it.
	requestSeconds = 60
)

// messenger takes the kernel's connection options from those that Ceph's configuration has for all
// mappings, because a cluster may require them. It drops the other options, such as reads from
// replicas, which may return an old holder's late writes (I6).
func messenger(from Cluster) string {
	mode := ""
	if strings.Contains(from.Monitors, "v2:") && !strings.Contains(from.Monitors, "v1:") {
		mode = ",ms_mode=prefer-crc" // before Ceph 20, rbd uses protocol 1 by default
	}
	for _, option := range strings.Split(from.Options, ",") {
		option = strings.TrimSpace(option)
		if strings.HasPrefix(option, "ms_mode=") {
			mode = "," + option
		}
	}
	return mode
}

// argv returns the `rbd map` command for the plan. The key goes from the keyring to the kernel's keyring, and
// never into argv.
func argv(v storage.Volume, from Cluster) []string {
	args := []string{"rbd", "--conf", v.Ceph.Conf, "--rbd_default_map_options=", "--id", v.Ceph.User}
	if v.Ceph.Keyring != "" {
		args = append(args, "--keyring", v.Ceph.Keyring)
	}
	if from.Monitors != "" {
		args = append(args, "--mon_host", from.Monitors)
	}
	return append(args, "device", "map", "--options",
		fmt.Sprintf("exclusive,noshare,lock_timeout=%d,osd_request_timeout=%d%s", lockSeconds, requestSeconds, messenger(from)), v.Spec.Name())
}

// Cluster is what a mapping needs to know about Ceph.
type Cluster struct {
	// Options are those that Ceph's configuration has for all mappings.
	Options string
	// Monitors are those in quorum, in the format of mon_host; "": those of the configuration file. The kernel's
	// client starts with one at random, and waits 3 s or more before it leaves one that does not respond. Once
	// connected it learns about all monitors.
	Monitors string
	// OSDMap is an epoch that the client must have. The OSD of the image's header has it.
	OSDMap uint64
}

// Map maps the image exclusively. It returns its block device and its client's address IP:0/NONCE.
func Map(ctx context.Context, v storage.Volume, from Cluster) (device, address string, err error) {
	return thisKernel.mapImage(ctx, v, from)
}

func (k kernel) mapImage(ctx context.Context, v storage.Volume, from Cluster) (device, address string, err error) {
	out, err := program.Run(ctx, argv(v, from)...)
	if err != nil {
		if failure := keyFailure(cephconf.CheckKeyring(v.Ceph.Keyring, v.Ceph.User)); failure != nil {
			return "", "", failure
		}
		return "", "", mapFailure(ctx, err)
	}
	lines := strings.Fields(string(out))
	if len(lines) == 0 || !strings.HasPrefix(lines[len(lines)-1], "/dev/rbd") {
		return "", "", fmt.Errorf("map image: rbd printed %q, not a device", out)
	}
	device = lines[len(lines)-1]
	if address, err = k.clientAddress(device); err == nil {
		err = k.barrier(ctx, device, from.OSDMap)
	}
	if err != nil {
		// The mapping must not stay: an unknown client could not be cut off, and one with an older osdmap could
		// read data that is still changing.
		return "", "", errors.Join(err, Unmap(context.WithoutCancel(ctx), device))
	}
	return device, address, nil
}

// keyFailure returns the failure of a mapping whose key the kernel refuses, and nil for any other result of the
// key's check. rbd prints only an error number in that case.
func keyFailure(checked error) error {
	unsupported, isRefused := errors.AsType[*cephconf.UnsupportedError](checked)
	if !isRefused || !unsupported.Type.Known() {
		return nil
	}
	return &fault.Failure{Code: fault.CodeCephConfig, Message: fmt.Sprintf("%v: %s", unsupported, cephconf.KernelAdvice)}
}

func mapFailure(ctx context.Context, err error) error {
	code := fault.CodeUnknown
	var ran *program.Error
	hint := ""
	if ctx.Err() == nil && errors.As(err, &ran) {
		switch {
		case strings.Contains(ran.Output, "No such file or directory"):
			code = fault.CodeImageMissing
		case strings.Contains(ran.Output, "Read-only file system"), ran.Code == int(unix.EROFS):
			code, hint = fault.CodeImageStranger, ": a running client has its lock"
		case strings.Contains(ran.Output, "modinfo"), strings.Contains(ran.Output, "modprobe"):
			code, hint = fault.CodeCephConfig, `: this kernel has no rbd; set mapper = "auto"`
		}
	}
	return &fault.Failure{Code: code, Message: err.Error() + hint}
}

// clientAddress reads the mapping's own client from sysfs.
func (k kernel) clientAddress(device string) (string, error) {
	text, err := os.ReadFile(k.of(device, "client_addr"))
	if err != nil {
		return "", fmt.Errorf("read address of %s: %w", device, err)
	}
	address := strings.TrimSpace(string(text))
	if !strings.Contains(address, "/") {
		return "", fmt.Errorf("read address of %s: %q is not an address", device, address)
	}
	return address, nil
}

// Unmap flushes, unlocks and removes the mapping. It returns EBUSY if the device is still in use.
func Unmap(ctx context.Context, device string) error {
	if _, err := program.Run(ctx, "rbd", "device", "unmap", device); err != nil {
		return fmt.Errorf("unmap %s: %w", device, err)
	}
	return nil
}
