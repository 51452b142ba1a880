package libvirt

import (
	"context"
	"fmt"
)

// stopIncomingScript takes the name of a VM. A VM that runs, or that is paused for another reason, is not touched.
const stopIncomingScript = `v="virsh --quiet --connect qemu:///system"
[ "$($v domstate --reason %[1]s 2>/dev/null)" != "paused (migrating)" ] || $v destroy %[1]s >/dev/null || exit`

// StopIncoming destroys the copy of a VM that waits for the rest of a live migration. The caller must know that the
// migration can't finish, and that the host is its target.
func (h Host) StopIncoming(ctx context.Context, vm int) error {
	if _, err := h.script(ctx, fmt.Sprintf(stopIncomingScript, fmt.Sprint(namePrefix, vm))); err != nil {
		return fmt.Errorf("stop the incoming copy of VM %d: %w", vm, err)
	}
	return nil
}
