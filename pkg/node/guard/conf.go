package guard

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

const confName = "guard.conf"

// Conf is the content of guard.conf, the guard's only configuration. The daemon writes it.
type Conf struct {
	Cluster   string
	Node      core.NodeName
	Heartbeat time.Duration    // between two heartbeats
	Lease     time.Duration    // used until an acknowledgement says how long a lease is
	Links     []netip.AddrPort // the guard's own address on each link
	Peers     []Peer           // all nodes, this one included
	Watchdog  WatchdogConf
	// GuestsAfter is the silence after which a standalone host may get a storage fence, or 0. It is for keepone-host, which also
	// reads the addresses of the peers.
	GuestsAfter time.Duration
}

// Peer is one node and its addresses on each link, in the order of the own links. guard.conf has
// the addresses of daemons. A Receiver has those of guards.
type Peer struct {
	Node  core.NodeName
	Key   Key
	Links []netip.AddrPort
}

// ErrConf is returned for a guard.conf that no daemon has written.
var ErrConf = errors.New("guard.conf is damaged")

// WriteConf replaces guard.conf in the run directory, with mode 0600. The guard reads it before its
// next heartbeat.
func WriteConf(runDir string, c Conf) error {
	text := c.Marshal()
	if _, err := ParseConf(text); err != nil {
		return fmt.Errorf("write guard.conf: %w", err)
	}
	if err := atomicfile.Write(filepath.Join(runDir, confName), text, 0o600); err != nil {
		return fmt.Errorf("write guard.conf: %w", err)
	}
	return nil
}

// ReadConf returns the content of guard.conf in the run directory.
func ReadConf(runDir string) (Conf, error) {
	text, err := os.ReadFile(filepath.Join(runDir, confName))
	if err != nil {
		return Conf{}, fmt.Errorf("read guard.conf: %w", err)
	}
	return ParseConf(text)
}

// Marshal returns the content of guard.conf. Each line is "KEY VALUE". The last one is "end", so that half a file
// is detected.
func (c Conf) Marshal() []byte {
	var b []byte
	b = fmt.Appendf(b, "keepone-guard 1\ncluster %s\nnode %s\nheartbeat %d\nlease %d\n", c.Cluster, c.Node, c.Heartbeat, c.Lease)
	for _, link := range c.Links {
		b = fmt.Appendf(b, "link %s\n", link)
	}
	for _, p := range c.Peers {
		b = fmt.Appendf(b, "peer %s %s", p.Node, hex.EncodeToString(p.Key[:]))
		for _, link := range p.Links {
			b = fmt.Appendf(b, " %s", link)
		}
		b = append(b, '\n')
	}
	if c.Watchdog.Device != "" {
		b = fmt.Appendf(b, "watchdog %s %d\n", c.Watchdog.Device, c.Watchdog.Timeout)
	}
	if c.GuestsAfter != 0 {
		b = fmt.Appendf(b, "guests-after %d\n", min(c.GuestsAfter, time.Duration(maxTiming)))
	}
	return append(b, "end\n"...)
}

// ParseConf parses the content of guard.conf.
func ParseConf(text []byte) (Conf, error) {
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	if lines[0] != "keepone-guard 1" || lines[len(lines)-1] != "end" || len(lines) < 2 {
		return Conf{}, fmt.Errorf("%w: it is incomplete or not of version 1", ErrConf)
	}
	var c Conf
	for i, line := range lines[1 : len(lines)-1] {
		if err := c.parseLine(strings.Split(line, " ")); err != nil {
			return Conf{}, fmt.Errorf("%w: line %d: %w", ErrConf, i+2, err)
		}
	}
	switch {
	case c.Cluster == "" || c.Node == "" || len(c.Links) == 0:
		return Conf{}, fmt.Errorf("%w: cluster, node or link is missing", ErrConf)
	case c.Heartbeat <= 0 || c.Lease < c.Heartbeat:
		return Conf{}, fmt.Errorf("%w: lease %v is shorter than heartbeat %v", ErrConf, c.Lease, c.Heartbeat)
	}
	return c, nil
}

func (c *Conf) parseLine(f []string) error {
	if len(f) < 2 || f[1] == "" {
		return errors.New("missing value")
	}
	var err error
	switch {
	case f[0] == "peer" && len(f) >= 3:
		var p Peer
		p, err = parsePeer(f)
		c.Peers = append(c.Peers, p)
	case f[0] == "watchdog" && len(f) == 3:
		c.Watchdog.Device = f[1]
		c.Watchdog.Timeout, err = parseNanos(f[2])
	case len(f) != 2:
		err = errors.New("too many values")
	case f[0] == "cluster" && len(f[1]) <= maxName:
		c.Cluster = f[1]
	case f[0] == "node" && len(f[1]) <= maxName:
		c.Node = core.NodeName(f[1])
	case f[0] == "heartbeat":
		c.Heartbeat, err = parseNanos(f[1])
	case f[0] == "lease":
		c.Lease, err = parseNanos(f[1])
	case f[0] == "guests-after":
		c.GuestsAfter, err = parseNanos(f[1])
	case f[0] == "link":
		var link netip.AddrPort
		link, err = netip.ParseAddrPort(f[1])
		c.Links = append(c.Links, link)
	default:
		err = errors.New("unknown key, or a value that is too long")
	}
	return err
}

// maxTiming is longer than any timing that pkg/config accepts. Sums with it do not overflow.
const maxTiming = uint64(24 * time.Hour)

func parseNanos(s string) (time.Duration, error) {
	var n uint64
	if _, err := fmt.Sscanf(s, "%d", &n); err != nil || n > maxTiming || fmt.Sprint(n) != s {
		return 0, errors.New("not a duration in nanoseconds of at most one day")
	}
	return time.Duration(n), nil
}

func parsePeer(f []string) (Peer, error) {
	p := Peer{Node: core.NodeName(f[1])}
	key, err := hex.DecodeString(f[2])
	if err != nil || len(key) != len(p.Key) || len(f[1]) > maxName {
		return p, errors.New("the key is not 32 bytes in hex, or the name is too long")
	}
	copy(p.Key[:], key)
	for _, text := range f[3:] {
		link, err := netip.ParseAddrPort(text)
		if err != nil {
			return p, fmt.Errorf("address of peer: %w", err)
		}
		p.Links = append(p.Links, link)
	}
	return p, nil
}
