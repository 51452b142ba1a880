package netif

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// pingTimeout is how long Ping waits for the reply.
const pingTimeout = time.Second

// Ping returns nil if a machine replies to an ICMP echo request. It needs CAP_NET_RAW.
func Ping(ctx context.Context, addr netip.Addr) error {
	if err := ping(ctx, addr.Unmap()); err != nil {
		return fmt.Errorf("ping %s: %w", addr, err)
	}
	return nil
}

func ping(ctx context.Context, addr netip.Addr) error {
	network := "ip4:1"
	var request, reply icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
	if addr.Is6() {
		network = "ip6:58"
		request, reply = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
	}
	// A connected socket receives only from that address.
	conn, err := net.DialIP(network, nil, &net.IPAddr{IP: addr.AsSlice(), Zone: addr.Zone()})
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(pingTimeout)); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	message := icmp.Message{Type: request, Body: &icmp.Echo{ID: os.Getpid()}}
	data, err := message.Marshal(nil) // the kernel adds the checksum of ICMPv6
	if err != nil {
		return err
	}
	if _, err := conn.Write(data); err != nil {
		return err
	}
	buffer := make([]byte, maxFrame)
	for {
		n, _, err := conn.ReadFrom(buffer) // unlike Read, it removes the header of IPv4
		if err != nil {
			return err
		}
		if received, err := icmp.ParseMessage(request.Protocol(), buffer[:n]); err == nil && received.Type == reply {
			return nil
		}
	}
}
