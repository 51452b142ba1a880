// Package firewall tests whether this machine's firewall lets other nodes reach keepone's ports, and
// opens them with firewalld or ufw. It also finds rules that drop all traffic across a bridge. It
// never edits rules that a person wrote.
package firewall

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// callTimeout is the timeout for one call of a firewall's program. firewall-cmd is written in Python and takes a
// second on a slow machine.
const callTimeout = 20 * time.Second

// Run runs a program and returns its output. It is program.Output, or a fake in tests.
type Run func(ctx context.Context, argv ...string) ([]byte, error)

// Tool is the program that manages the rules.
type Tool string

// The tools. Rules without one are written by hand, or by a program that keepone does not know.
const (
	Firewalld Tool = "firewalld"
	UFW       Tool = "ufw"
	ByHand    Tool = "nftables"
)

// Access is what other machines must be able to reach.
type Access struct {
	From      netip.Prefix // their network, with the address of this machine in it
	Interface string       // through which their packets arrive
	TCP, UDP  []uint16
}

// Host is the firewall of this machine. Its zero value works.
type Host struct {
	Run Run // nil: program.Output
}

func (h Host) call(ctx context.Context, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	run := h.Run
	if run == nil {
		if _, err := exec.LookPath(argv[0]); err != nil {
			return "", err
		}
		run = program.Output
	}
	out, err := run(ctx, argv...)
	return strings.TrimSpace(string(out)), err
}

// Closed returns the accesses that the firewall prevents, and the tool with which they can be
// opened. It sends a packet to each port, which needs root. A closed access takes a second.
func (h Host) Closed(ctx context.Context, wanted []Access) (Tool, []Access, error) {
	var closed []Access
	for _, access := range wanted {
		open, err := isOpen(ctx, access)
		if err != nil {
			return "", nil, fmt.Errorf("test the firewall on %s: %w", access.Interface, err)
		}
		if !open {
			closed = append(closed, access)
		}
	}
	if len(closed) == 0 {
		return "", nil, nil
	}
	return h.tool(ctx), closed, nil
}

// tool returns the program that manages the rules now.
func (h Host) tool(ctx context.Context) Tool {
	if status, err := h.call(ctx, "ufw", "status"); err == nil && strings.HasPrefix(status, "Status: active") {
		return UFW
	}
	if state, err := h.call(ctx, "firewall-cmd", "--state"); err == nil && state == "running" {
		return Firewalld
	}
	return ByHand
}

// Open opens the accesses now and for later boots. It can be repeated.
func (h Host) Open(ctx context.Context, tool Tool, closed []Access) error {
	for _, access := range closed {
		var err error
		switch tool {
		case Firewalld:
			err = h.openFirewalld(ctx, access)
		case UFW:
			err = h.openUFW(ctx, access)
		default:
			err = fmt.Errorf("%s has no command for that", tool)
		}
		if err != nil {
			return fmt.Errorf("open the firewall for %s: %w", access.From, err)
		}
	}
	return nil
}

func (h Host) openFirewalld(ctx context.Context, access Access) error {
	zone, err := h.call(ctx, "firewall-cmd", "--get-zone-of-interface="+access.Interface)
	if err != nil { // the interface has none of its own
		if zone, err = h.call(ctx, "firewall-cmd", "--get-default-zone"); err != nil {
			return err
		}
	}
	family := "ipv4"
	if access.From.Addr().Is6() {
		family = "ipv6"
	}
	for _, port := range access.ports() {
		rule := fmt.Sprintf(`rule family=%q source address=%q port port="%d" protocol=%q accept`, family, access.From.Masked(), port.number, port.protocol)
		for _, how := range [][]string{{"--permanent"}, nil} { // the second one changes the running firewall
			argv := append([]string{"firewall-cmd", "--quiet", "--zone=" + zone}, how...)
			if _, err := h.call(ctx, append(argv, "--add-rich-rule="+rule)...); err != nil {
				return err
			}
		}
	}
	return nil
}

func (h Host) openUFW(ctx context.Context, access Access) error {
	for _, port := range access.ports() {
		from, number := access.From.Masked().String(), strconv.Itoa(int(port.number))
		if _, err := h.call(ctx, "ufw", "allow", "from", from, "to", "any", "port", number, "proto", port.protocol); err != nil {
			return err
		}
	}
	return nil
}

// Rules returns the lines for a table of nftables that open the accesses.
func Rules(accesses []Access) string {
	var lines []string
	for _, access := range accesses {
		family := "ip"
		if access.From.Addr().Is6() {
			family = "ip6"
		}
		for _, port := range access.ports() {
			lines = append(lines, fmt.Sprintf("%s saddr %s %s dport %d accept", family, access.From.Masked(), port.protocol, port.number))
		}
	}
	return strings.Join(lines, "\n")
}

type port struct {
	protocol string // tcp or udp
	number   uint16
}

func (a Access) ports() []port {
	var all []port
	for _, number := range a.TCP {
		all = append(all, port{"tcp", number})
	}
	for _, number := range a.UDP {
		all = append(all, port{"udp", number})
	}
	return all
}
