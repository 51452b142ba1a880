package guests

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

// guestsPanicAndHang writes to the ports of a panic device and of a watchdog, as a guest would.
func guestsPanicAndHang(ctx context.Context, s *cloud.Estate) error {
	const panicNow, expireIn2s = "0x505 1", "0x443 14"
	n := s.Node(1)
	domain := cloud.DomainParts{Devices: "<panic model='isa'/><watchdog model='ib700' action='reset'/>"}.XML()
	ids, err := s.CreateDomains(ctx, n, domain, domain)
	if err != nil {
		return err
	}
	writePort := func(id int, portAndValue string) func() error {
		return func() error {
			_, err := harness.Sh(ctx, n, fmt.Sprintf("virsh qemu-monitor-command one-%d --hmp 'o /b %s'", id, portAndValue))
			return err
		}
	}
	return harness.InTurn(
		func() error {
			_, err := awaitProtection(ctx, s, map[string]string{"vm0": "protected", "vm1": "protected"})
			return err
		},
		writePort(ids[0], panicNow),
		func() error {
			return s.AwaitPrinted(ctx, "history", "VM vm0 crashed on n1 after a panic of the guest, and keepone has restarted it")
		},
		writePort(ids[1], expireIn2s),
		func() error { return s.AwaitPrinted(ctx, "history", "watchdog has reset VM vm1 on n1") },
		func() error {
			return errors.Join(s.ExpectStarts(ids[0], n.Name, n.Name), s.ExpectStarts(ids[1], n.Name))
		},
	)
}
