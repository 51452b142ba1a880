package takeover

import (
	"net/netip"
	"strconv"
	"strings"
)

// Address is the entity address of a Ceph client: IP:PORT/NONCE, with IPv6 in brackets. The port of
// clients is 0.
type Address struct {
	IP    netip.Addr
	Port  uint16
	Nonce uint64
}

// ParseAddress reads an entity address as Ceph prints it, with or without the messenger's version in front.
func ParseAddress(text string) (Address, bool) {
	for _, version := range []string{"v1:", "v2:", "any:"} {
		text = strings.TrimPrefix(text, version)
	}
	slash := strings.LastIndexByte(text, '/')
	if slash < 0 {
		return Address{}, false
	}
	nonce, err := strconv.ParseUint(text[slash+1:], 10, 64)
	if err != nil {
		return Address{}, false
	}
	host, err := netip.ParseAddrPort(text[:slash])
	if err != nil {
		return Address{}, false
	}
	return Address{IP: host.Addr().Unmap(), Port: host.Port(), Nonce: nonce}, true
}

func (a Address) String() string {
	return netip.AddrPortFrom(a.IP, a.Port).String() + "/" + strconv.FormatUint(a.Nonce, 10)
}

// canonical returns the same string for all spellings of an address. It returns an invalid address unchanged.
func canonical(text string) string {
	if a, ok := ParseAddress(text); ok {
		return a.String()
	}
	return text
}

// clientSet is the set of clients that a takeover may cut off.
type clientSet struct {
	addresses map[string]bool
	from      map[netip.Addr]bool
}

func newClientSet(addresses []string, from []netip.Addr) clientSet {
	c := clientSet{map[string]bool{}, map[netip.Addr]bool{}}
	for _, a := range addresses {
		c.addresses[canonical(a)] = true
	}
	for _, ip := range from {
		c.from[ip.Unmap()] = true
	}
	return c
}

func (c clientSet) has(address string) bool {
	a, ok := ParseAddress(address)
	return c.addresses[canonical(address)] || (ok && c.from[a.IP])
}

func (c clientSet) among(addresses []string) []string {
	var in []string
	for _, a := range addresses {
		if c.has(a) {
			in = append(in, a)
		}
	}
	return in
}

// foreign returns the first owner that must not be cut off, or "".
func (c clientSet) foreign(owners []string) string {
	for _, o := range owners {
		if !c.has(o) {
			return o
		}
	}
	return ""
}
