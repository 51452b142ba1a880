package ceph

import (
	"io"
	"net"
	"net/netip"
	"testing"
)

func TestOnlyTheBannerIsAResponse(t *testing.T) {
	serve := func(greeting string) netip.AddrPort {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		go func() {
			if conn, err := listener.Accept(); err == nil {
				_, _ = io.WriteString(conn, greeting)
				_, _ = io.Copy(io.Discard, conn)
				_ = conn.Close()
			}
		}()
		return netip.MustParseAddrPort(listener.Addr().String())
	}
	if AnyResponds(t.Context(), []netip.AddrPort{serve(""), serve("SSH-2.0\n")}) {
		t.Error("a daemon that hangs, or another program, counts as Ceph")
	}
	for _, greeting := range []string{"ceph v2\n", "ceph v027"} {
		if !sendsBanner(t.Context(), serve(greeting)) {
			t.Errorf("%q does not count", greeting)
		}
	}
}
