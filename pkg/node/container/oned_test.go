package container

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestOnedAddresses(t *testing.T) {
	own := []netip.Prefix{netip.MustParsePrefix("10.0.0.5/24"), netip.MustParsePrefix("10.1.0.5/24")}
	for _, c := range []struct{ usual, configured, want string }{
		{"10.0.0.5:2633", "0.0.0.0:2633", "[10.0.0.5:2633 127.0.0.1:2633 [::1]:2633 10.1.0.5:2633]"},
		{"10.0.0.5:2633", "127.0.0.1:2634", "[127.0.0.1:2634 10.0.0.5:2633 127.0.0.1:2633 [::1]:2633 10.1.0.5:2633]"},
		{"10.0.0.5:4124", "127.0.0.1:2633", "[10.0.0.5:4124 127.0.0.1:4124 [::1]:4124 10.1.0.5:4124]"}, // monitord
	} {
		if got := fmt.Sprint(OnedAddresses(netip.MustParseAddrPort(c.usual), netip.MustParseAddrPort(c.configured), own)); got != c.want {
			t.Errorf("%s with %s in oned.conf: %s, want %s", c.usual, c.configured, got, c.want)
		}
	}
}
