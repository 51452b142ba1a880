package release

import (
	"context"
	"fmt"
	"slices"
)

// CheckMount returns nil if the volume is mounted at its mount point, with no other file system
// over it. The mounted device must be the recorded one, and must still belong to the recorded
// image. A cluster manager's Filesystem resource may mount another device, and the kernel may give
// the number of a free device to another image.
func CheckMount(ctx context.Context, runDir string, r Record) error {
	return system().checkMount(ctx, runDir, r)
}

func (h *host) checkMount(ctx context.Context, runDir string, r Record) error {
	mounts, err := h.mounts.List()
	if err != nil {
		return err
	}
	var top *Mount
	for i, m := range mounts {
		if m.Path == r.Storage.Mount {
			top = &mounts[i]
		}
	}
	if top == nil {
		return fmt.Errorf("nothing is mounted at %s", r.Storage.Mount)
	}
	major, minor, err := h.devices.Number(r.Storage.Device)
	if err != nil {
		return err
	}
	if top.Major != major || top.Minor != minor {
		return fmt.Errorf("%s (%d:%d) is mounted at %s, but the volume is %s (%d:%d): correct the device in the configuration of the mount",
			top.Source, top.Major, top.Minor, top.Path, r.Storage.Device, major, minor)
	}
	t := &teardown{host: h, runDir: runDir, record: r}
	devices, err := h.devices.Find(ctx, t.deviceQuery())
	if slices.Contains(devices, r.Storage.Device) {
		return nil // an error is about another device, which hangs
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("%s at %s does not belong to the image of %s", r.Storage.Device, top.Path, r.Service)
}
