package ceph

import (
	"context"
	"io"
	"net"
	"net/netip"
	"time"
)

const (
	// banner begins what a monitor or an OSD sends on each new connection, in both versions of Ceph's protocol.
	banner = "ceph v"
	// BannerTimeout is many times what a busy daemon needs for that. Its network threads do not wait for its disk.
	BannerTimeout = 500 * time.Millisecond
)

// AnyResponds reports whether a daemon of Ceph responds at one of the addresses. The kernel also accepts connections for a
// daemon that hangs, so only its banner counts.
func AnyResponds(ctx context.Context, addresses []netip.AddrPort) bool {
	ctx, cancel := context.WithTimeout(ctx, BannerTimeout)
	defer cancel()
	results := make(chan bool, len(addresses))
	for _, address := range addresses {
		go func() { results <- sendsBanner(ctx, address) }()
	}
	responds := false
	for range addresses {
		if <-results {
			responds = true
			cancel()
		}
	}
	return responds
}

func sendsBanner(ctx context.Context, address netip.AddrPort) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address.String())
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	received := make([]byte, len(banner))
	_, err = io.ReadFull(conn, received)
	return err == nil && string(received) == banner
}
