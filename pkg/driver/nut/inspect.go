package nut

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Inspection is what upsd reveals about a UPS without a login.
type Inspection struct {
	Flags         []string // of ups.status, such as OL and RB
	Charge        int      // per cent; -1: not reported
	Runtime       int      // seconds; -1: not reported
	ShutdownDelay int      // ups.delay.shutdown in seconds; -1: not reported
	Commands      []string // the instant commands of the driver
	// Clients lists the address of each client that is logged in. It is the zero Addr if upsd only counts its clients.
	Clients []netip.Addr
	// Local and Remote are the two ends of the connection to upsd.
	Local, Remote netip.Addr
}

// HasFlag reports whether ups.status contains the flag.
func (i Inspection) HasFlag(flag string) bool { return slices.Contains(i.Flags, flag) }

// CanCutAndReturn reports whether the driver has the command that CutAndReturn sends.
//
// No request reveals whether a user may run that command: upsd passes it to the driver as soon as it has checked
// the permission (server/netinstcmd.c, 2.7.4 to 2.8.5).
func (i Inspection) CanCutAndReturn() bool { return slices.Contains(i.Commands, "shutdown.return") }

// Inspect returns the properties of a UPS. It only reads, and upsd logs none of its requests.
func Inspect(ctx context.Context, address, ups string) (Inspection, error) {
	var found Inspection
	err := withSession(ctx, address, func(s session) error {
		found.Local = addrOf(s.conn.LocalAddr())
		found.Remote = addrOf(s.conn.RemoteAddr())
		status, err := s.get(ups, "ups.status")
		if err != nil {
			return err
		}
		// While its driver starts, a UPS has the status WAIT, and seems to lack all other variables and commands.
		if _, err := parseStatus(status); err != nil {
			return err
		}
		found.Flags = strings.Fields(status)
		if found.Charge, err = s.number(ups, "battery.charge"); err != nil {
			return err
		}
		if found.Runtime, err = s.number(ups, "battery.runtime"); err != nil {
			return err
		}
		if found.ShutdownDelay, err = s.number(ups, "ups.delay.shutdown"); err != nil {
			return err
		}
		found.Commands, err = s.list("CMD", ups)
		if err != nil && !isUnknownRequest(err) {
			return err
		}
		found.Clients, err = s.clients(ups)
		return err
	})
	return found, err
}

func addrOf(end net.Addr) netip.Addr {
	tcp, _ := end.(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap().WithZone("")
}

// isUnknownRequest reports whether the server lacks a request. Old versions of upsd do, and so do the small
// servers inside some UPSes.
func isUnknownRequest(err error) bool {
	return errors.Is(err, refusal("UNKNOWN-COMMAND")) || errors.Is(err, refusal("INVALID-ARGUMENT"))
}

// list returns the last word of each line of LIST KIND UPS.
func (s session) list(kind, ups string) ([]string, error) {
	request := "LIST " + kind + " " + ups
	first, err := s.request(request)
	if err != nil {
		return nil, err
	}
	if first != "BEGIN "+request {
		return nil, fmt.Errorf("the response %.40q is not that of upsd", first)
	}
	var items []string
	for {
		line, err := s.lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("the response to %s is incomplete", request)
		}
		if err != nil {
			return nil, err
		}
		if strings.TrimSpace(line) == "END "+request {
			return items, nil
		}
		// The second word is the name of the UPS, which upsd may spell in another case.
		words := strings.Fields(line)
		if len(words) != 3 || words[0] != kind {
			return nil, fmt.Errorf("the response %.40q is not that of upsd", line)
		}
		items = append(items, words[2])
	}
}

// clients returns the addresses of the clients that are logged in.
func (s session) clients(ups string) ([]netip.Addr, error) {
	listed, err := s.list("CLIENT", ups)
	if isUnknownRequest(err) {
		return s.countClients(ups)
	}
	var clients []netip.Addr
	for _, text := range listed {
		addr, _ := netip.ParseAddr(text) // a client with an unreadable address still counts
		clients = append(clients, addr.Unmap().WithZone(""))
	}
	return clients, err
}

// countClients returns a zero Addr for each client. A server that can't count them has no upsmon that waits for them.
func (s session) countClients(ups string) ([]netip.Addr, error) {
	response, err := s.request("GET NUMLOGINS " + ups)
	if isUnknownRequest(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	count, err := strconv.ParseUint(strings.TrimPrefix(response, "NUMLOGINS "+ups+" "), 10, 10)
	if err != nil {
		return nil, fmt.Errorf("the response %.40q is not that of upsd", response)
	}
	return make([]netip.Addr, count), nil
}
