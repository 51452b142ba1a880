package localbmc

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Port is a network port of a BMC.
type Port struct {
	Channel  int
	Address  netip.Addr // invalid: the port has none
	DHCP     bool
	Disabled bool  // IPMI over LAN is switched off
	Suites   []int // cipher suites that the BMC supports; empty if not known
}

// CipherSuite returns the best suite that keepone and the port both support.
func (p Port) CipherSuite() int {
	for _, suite := range []int{17, 3, 8} {
		if slices.Contains(p.Suites, suite) {
			return suite
		}
	}
	return 17
}

// fields returns the lines "NAME : VALUE" that ipmitool prints. A line without a name continues the
// one before.
func fields(text string) map[string]string {
	found := map[string]string{}
	for line := range strings.Lines(text) {
		name, value, ok := strings.Cut(line, ":")
		name = strings.TrimSpace(name)
		if _, twice := found[name]; ok && name != "" && !twice {
			found[name] = strings.TrimSpace(value)
		}
	}
	return found
}

// parseChannel reads `ipmitool channel info N`. access is the volatile setting, which applies now.
func parseChannel(text string) (medium, access string) {
	f := fields(text)
	return f["Channel Medium Type"], f["Access Mode"]
}

// parseLAN reads `ipmitool lan print N`. It returns false if the output has no address at all.
func parseLAN(text string) (Port, bool) {
	f := fields(text)
	address, ok := f["IP Address"]
	if !ok {
		return Port{}, false
	}
	port := Port{DHCP: strings.Contains(f["IP Address Source"], "DHCP")}
	if addr, err := netip.ParseAddr(address); err == nil && !addr.IsUnspecified() {
		port.Address = addr
	}
	// Boards disagree on which suite a letter of "Cipher Suite Priv Max" belongs to, so it is not used.
	for text := range strings.SplitSeq(f["RMCP+ Cipher Suites"], ",") {
		if suite, err := strconv.Atoi(strings.TrimSpace(text)); err == nil {
			port.Suites = append(port.Suites, suite)
		}
	}
	return port, true
}

// user is an entry in the BMC's table of users.
type user struct {
	id   int
	name string // empty: free
}

// parseUsers reads `ipmitool -c user list N`.
func parseUsers(text string) []user {
	var users []user
	for line := range strings.Lines(text) {
		columns := strings.Split(strings.TrimSpace(line), ",")
		if len(columns) < 6 {
			continue
		}
		// A name may have commas. Four columns follow it.
		name := strings.Join(columns[1:len(columns)-4], ",")
		if id, err := strconv.Atoi(columns[0]); err == nil {
			if strings.EqualFold(name, "(Empty User)") {
				name = ""
			}
			users = append(users, user{id, name})
		}
	}
	return users
}
