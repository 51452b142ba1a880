package krbd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
)

const (
	// barrierTimeout is that of a client in user space.
	barrierTimeout = 5 * time.Second
	barrierPause   = 20 * time.Millisecond
)

// kernel is where this machine's kernel shows its mappings.
type kernel struct {
	sys, debug string
}

var thisKernel = kernel{sys: "/sys", debug: "/sys/kernel/debug"}

func (k kernel) of(device, name string) string {
	return filepath.Join(k.sys, "bus/rbd/devices", strings.TrimPrefix(filepath.Base(device), "rbd"), name)
}

// barrier returns once the mapping's client has an osdmap of at least the given epoch (I6). The first map from a
// monitor may be older than the blocklist. An OSD with an equally old map would accept a late write of the old
// holder after this node has read.
//
// There is no way to make the kernel fetch the newest map. But an OSD that gets a request made by an older map
// than its own sends the client the newer one ahead of its response, and the OSD of the image's header has the
// epoch (rbd.Conn.Settle). So the header is read again, and where debugfs shows the client's map it is compared.
func (k kernel) barrier(ctx context.Context, device string, epoch uint64) error {
	ctx, cancel := context.WithTimeout(ctx, barrierTimeout)
	defer cancel()
	for {
		if err := k.refresh(ctx, device); err != nil {
			return err
		}
		has, shown := k.osdmap(device)
		if has >= epoch || !shown {
			return nil
		}
		if clock.Pause(ctx, barrierPause) != nil {
			return &fault.Failure{Code: fault.CodeCephAway, Message: fmt.Sprintf(
				"the kernel's client has Ceph's osdmap %d and needs %d, and got no newer one within %s", has, epoch, barrierTimeout)}
		}
	}
}

// refresh makes the mapping's client read the image's header.
func (k kernel) refresh(ctx context.Context, device string) error {
	done := make(chan error, 1)
	go func() { done <- writeAttribute(k.of(device, "refresh"), "1") }() // returns after the request's own timeout
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("have %s read its header: %w", device, err)
		}
		return nil
	case <-ctx.Done():
		return &fault.Failure{Code: fault.CodeCephAway, Message: "the kernel's client can't read the image's header: Ceph does not respond"}
	}
}

// writeAttribute writes to a file in sysfs, without creating or truncating it.
func writeAttribute(path, value string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(value)
	return errors.Join(err, file.Close())
}

// osdmap returns the epoch of the map that the mapping's client has; shown is false without debugfs.
func (k kernel) osdmap(device string) (epoch uint64, shown bool) {
	cluster, err1 := os.ReadFile(k.of(device, "cluster_fsid"))
	client, err2 := os.ReadFile(k.of(device, "client_id"))
	name := strings.TrimSpace(string(cluster)) + "." + strings.TrimSpace(string(client))
	text, err3 := os.ReadFile(filepath.Join(k.debug, "ceph", name, "osdmap"))
	_, err4 := fmt.Sscanf(string(text), "epoch %d", &epoch)
	return epoch, errors.Join(err1, err2, err3, err4) == nil
}
