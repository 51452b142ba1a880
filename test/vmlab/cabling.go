package vmlab

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/test/lab"
)

const (
	maxFrame = 64 << 10
	// helloPause is LACP's short period.
	helloPause = time.Second
)

// cabling carries frames between the cables of a running guest and its port of the lab's network.
// A bridge can't do that: it neither answers LACP nor removes tags without the kernel's VLAN module.
type cabling struct {
	trunk *trunk
	port  *os.File // the tap device
	ends  [lab.Cables]cableEnd
	done  chan struct{}
	wg    sync.WaitGroup
}

// cableEnd is the switch's end of a cable: a stream of frames, each after its length.
type cableEnd struct {
	listener net.Listener
	mu       sync.Mutex
	conn     net.Conn // nil until qemu has connected
}

// connect opens the node's port and listens for qemu at the paths.
func connect(device string, trunk *trunk, paths [lab.Cables]string) (*cabling, error) {
	c := &cabling{trunk: trunk, done: make(chan struct{})}
	var err error
	if c.port, err = openTap(device); err != nil {
		return nil, err
	}
	for i, path := range paths {
		_ = os.Remove(path) // left by the last start
		if c.ends[i].listener, err = net.Listen("unix", path); err != nil {
			return nil, errors.Join(fmt.Errorf("listen for cable: %w", err), c.close())
		}
	}
	for i := range c.ends {
		c.wg.Go(func() { c.fromVM(i) })
	}
	c.wg.Go(c.toVM)
	c.wg.Go(c.greet)
	return c, nil
}

// openTap opens an existing tap device. Without offloads, the kernel passes frames that fit the MTU
// and have their checksums.
func openTap(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open tap %s: %w", name, err)
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open tap %s: %w", name, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// close ends the connection after qemu has ended.
func (c *cabling) close() error {
	close(c.done)
	errs := []error{c.port.Close()}
	for i := range c.ends {
		e := &c.ends[i]
		if e.listener != nil {
			errs = append(errs, e.listener.Close())
		}
		e.mu.Lock()
		if e.conn != nil {
			errs = append(errs, e.conn.Close())
		}
		e.mu.Unlock()
	}
	c.wg.Wait()
	return errors.Join(errs...)
}

// fromVM carries the frames of one cable until qemu ends.
func (c *cabling) fromVM(cable int) {
	conn, err := c.ends[cable].listener.Accept()
	if err != nil { // closed
		return
	}
	c.ends[cable].mu.Lock()
	c.ends[cable].conn = conn
	c.ends[cable].mu.Unlock()
	in := bufio.NewReaderSize(conn, maxFrame)
	buffer := make([]byte, maxFrame)
	for {
		frame, err := readFrame(in, buffer)
		if err != nil {
			return
		}
		forward, answer := c.trunk.fromVM(cable, frame, time.Now())
		if forward != nil {
			_, _ = c.port.Write(forward) // a full queue drops frames, as a switch does
		}
		c.send(cable, answer)
	}
}

// readFrame reads a frame from qemu into the buffer.
func readFrame(in io.Reader, buffer []byte) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(in, length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > uint32(len(buffer)) {
		return nil, fmt.Errorf("read frame: it has %d bytes", n)
	}
	_, err := io.ReadFull(in, buffer[:n])
	return buffer[:n], err
}

// send sends a frame to the guest, unless it is empty. A frozen guest makes it wait.
func (c *cabling) send(cable int, frame []byte) {
	if len(frame) == 0 {
		return
	}
	e := &c.ends[cable]
	e.mu.Lock()
	conn := e.conn
	e.mu.Unlock()
	if conn != nil {
		// One write for each frame, because two goroutines send.
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	}
}

// toVM carries the frames from the lab's network until the port is closed.
func (c *cabling) toVM() {
	buffer := make([]byte, maxFrame)
	for {
		n, err := c.port.Read(buffer)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil { // the device is down during a power cut
			select {
			case <-c.done:
				return
			case <-time.After(10 * time.Millisecond):
				continue
			}
		}
		frame, cables := c.trunk.toVM(buffer[:n], time.Now())
		for _, cable := range cables {
			c.send(cable, frame)
		}
	}
}

// greet sends LACP's regular messages.
func (c *cabling) greet() {
	tick := time.NewTicker(helloPause)
	defer tick.Stop()
	for {
		select {
		case <-c.done:
			return
		case <-tick.C:
			for cable, frame := range c.trunk.hellos(time.Now()) {
				c.send(cable, frame)
			}
		}
	}
}

// Plug is part of lab.Cabled.
func (m *machine) Plug(ctx context.Context, cable int, in bool) error {
	if m.cables == nil {
		return errors.New("the machine is off")
	}
	m.cables.trunk.plug(cable, in)
	_, err := monitor(ctx, m.path("qmp"), "set_link", map[string]any{"name": cableName(cable), "up": in})
	return err
}

// SetTrunk is part of lab.Cabled.
func (m *machine) SetTrunk(how lab.Trunk) {
	m.how = how
	if m.cables != nil {
		m.cables.trunk.set(how)
	}
}

func cableName(cable int) string { return fmt.Sprintf("cable%d", cable) }

// cableArgs returns qemu's arguments for a cable of link 0. A bond uses LACP on full-duplex ports only.
func (m *machine) cableArgs(cable int) []string {
	return []string{
		"-netdev", fmt.Sprintf("stream,id=%s,server=off,addr.type=unix,addr.path=%s", cableName(cable), m.path(cableName(cable))),
		"-device", fmt.Sprintf("virtio-net-pci,netdev=%s,mac=52:54:00:77:%02x:%02x,speed=1000,duplex=full,romfile=", cableName(cable), 0x10+cable, m.node.Index),
	}
}

// startCables connects the cables before qemu starts.
func (m *machine) startCables() (err error) {
	if !m.node.HasBond() {
		return nil
	}
	m.cables, err = connect(lab.PortName(m.node.Index, 0), newTrunk(m.how), [lab.Cables]string{m.path(cableName(0)), m.path(cableName(1))})
	return err
}

// stopCables disconnects them after qemu has ended.
func (m *machine) stopCables() {
	if m.cables != nil {
		_ = m.cables.close() // a device that is already gone
		m.cables = nil
	}
}
