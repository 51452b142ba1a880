package guests

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// oldCopyReturnsWithoutLibvirt: a host that is cut off returns while its libvirt hangs. Its old copy is killed, and the new
// copy announces itself.
func oldCopyReturnsWithoutLibvirt(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "")
	if err != nil {
		return err
	}
	signalLibvirt := func(signal string) error {
		_, err := harness.Sh(ctx, n, "kill -"+signal+" $(cat /run/libvirtd.pid)")
		return err
	}
	loseBMC(s, n)
	return harness.InTurn(
		func() error { return errors.Join(signalLibvirt("STOP"), n.Isolate(ctx, lab.AllLinks, lab.BothWays)) },
		func() error { return harness.Pass(ctx, cloud.DefaultGuestsAfter) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return errors.Join(awaitCopies(ctx, s, n, 1), n.Heal(ctx), awaitCopies(ctx, s, n, 0)) },
		func() error { return awaitAnnouncement(s.Named(s.VMLives(ids[0])[1].Node), 20*time.Second) },
		func() error { return awaitBlocked(ctx, s, n.Address(0), true) },
		func() error { return errors.Join(signalLibvirt("CONT"), s.AwaitBack(ctx, n)) },
		func() error { return s.KeepsWriting(ctx, ids[0]) },
	)
}

// awaitAnnouncement waits for a RARP frame from the network card of a real guest on a node.
func awaitAnnouncement(from *lab.Node, timeout time.Duration) error {
	const vmFramesPort, etherRARP = 2636, 0x8035
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(lab.LabAddress), Port: vmFramesPort})
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	frame := make([]byte, 1500)
	size, sender, err := conn.ReadFromUDP(frame)
	if err != nil {
		return fmt.Errorf("receive an announcement from %s: %w", from.Name, err)
	}
	if sender.IP.String() != from.Address(0) || binary.BigEndian.Uint16(frame[12:]) != etherRARP {
		return fmt.Errorf("%s has sent %x, expected an announcement from %s", sender, frame[:size], from.Name)
	}
	return nil
}
