package libvirt

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// removeSnapshotScript takes the rbd command with its options, an image, and a Unix time. rbd prints a snapshot's time as the last
// five words, in the local zone.
const removeSnapshotScript = `snapshots=$(%[1]s snap ls -- %[2]s) || exit
taken=$(printf '%%s\n' "$snapshots" | awk '$2 == "backup" { print $(NF-4), $(NF-3), $(NF-2), $(NF-1), $NF }')
if [ -n "$taken" ] && [ "$(date -d "$taken" +%%s)" -ge %[3]d ]; then
	%[1]s snap rm --no-progress -- %[2]s@backup || exit
fi`

// RemoveBackupSnapshot removes the snapshot that a backup of OpenNebula 6 has left on an RBD image. Every later backup of the VM would
// fail at it. A snapshot of that name from before since is somebody else's, and stays. The login must be that of OpenNebula's drivers.
func (h Host) RemoveBackupSnapshot(ctx context.Context, image string, options []string, since time.Time) error {
	rbd := shell.Join(append([]string{"rbd"}, options...)...)
	if _, err := h.script(ctx, fmt.Sprintf(removeSnapshotScript, rbd, shell.Join(image), since.Unix())); err != nil {
		return fmt.Errorf("remove %s@backup: %w", image, err)
	}
	return nil
}
