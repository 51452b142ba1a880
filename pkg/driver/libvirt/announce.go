package libvirt

import (
	"context"
	"fmt"
	"strings"
)

// announceScript takes the names of VMs, and prints a line for each failure. The parameters are those that qemu uses after a
// live migration.
const announceScript = `for name in %s; do
	said=$(timeout 8 virsh --quiet --connect qemu:///system qemu-monitor-command "$name" \
		'{"execute":"announce-self","arguments":{"initial":50,"max":550,"rounds":5,"step":100}}' 2>&1 | tr '\n' ' ') &&
		[ "${said#*'"return"'}" != "$said" ] || printf 'failed %%s: %%.120s\n' "$name" "${said:-no response}" &
done
wait`

// Announce makes VMs send a broadcast from each of their MAC addresses, so that the switches learn their ports. qemu sends
// the frames itself, so the guests need not cooperate.
func (h Host) Announce(ctx context.Context, vms []int) error {
	var names []string
	for _, vm := range vms {
		names = append(names, fmt.Sprint(namePrefix, vm))
	}
	lines, err := h.script(ctx, fmt.Sprintf(announceScript, strings.Join(names, " ")))
	if err != nil {
		return fmt.Errorf("announce VMs: %w", err)
	}
	for _, line := range lines {
		if failure, hasFailed := strings.CutPrefix(line, "failed "); hasFailed {
			return fmt.Errorf("announce %s", strings.TrimSpace(failure))
		}
	}
	return nil
}
