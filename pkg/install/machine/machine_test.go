package machine

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/driver/localbmc"
	"github.com/keepone-ha/keepone/pkg/driver/watchdog"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
)

func addresses(texts ...string) []netip.Addr {
	var all []netip.Addr
	for _, text := range texts {
		all = append(all, netip.MustParseAddr(text))
	}
	return all
}

// oneNode is a cluster that another node joins.
var oneNode = core.Spec{Nodes: []core.NodeSpec{{
	Name: "n1", Links: addresses("10.0.0.1", "10.1.0.1"),
	BMC: &core.BMCSpec{Address: "10.1.0.101", GUID: "a123456789abcdefa123456789abcd01"},
}}}

// newMachine returns a machine with answers as from a file, and what is printed.
func newMachine(given map[string]string) (*Machine, *bytes.Buffer) {
	var printed bytes.Buffer
	return New(&dialogue.Answers{Console: &console.Console{Out: &printed, Err: &printed}, Given: given}), &printed
}

func TestDescribeNode(t *testing.T) {
	m, _ := newMachine(map[string]string{
		"name": "n2", "links": "10.0.0.2,10.1.0.2", "bmc-address": "10.1.0.102", "bmc-password": "secret",
	})
	for key := range m.a.Given {
		if !slices.Contains(Keys, key) {
			t.Errorf("an answers file may not have %s", key)
		}
	}
	node, err := m.Describe(t.Context(), oneNode)
	want := core.NodeSpec{
		Name: "n2", Links: addresses("10.0.0.2", "10.1.0.2"),
		BMC: &core.BMCSpec{Address: "10.1.0.102", User: "keepone", Password: "secret", CipherSuite: 17},
	}
	if err != nil || !reflect.DeepEqual(node, want) {
		t.Errorf("%+v, %v", node, err)
	}
	for key, bad := range map[string][]string{
		"name":        {"n1", "N2", ""},
		"links":       {"10.0.0.2;10.1.0.2", "10.0.0.2", "10.0.0.2,10.0.0.2", "10.0.0.2,10.1.0.1"},
		"bmc-address": {"10.1.0.101", "0.0.0.0", "10.1.0.1", "10.1.0.2"}, // of another BMC, of none, of n1, of this node
	} {
		good := m.a.Given[key]
		for _, value := range bad {
			m.a.Given[key] = value
			if _, err := m.Describe(t.Context(), oneNode); !errors.Is(err, console.ErrRefused) {
				t.Errorf("%s = %q: %v", key, value, err)
			}
		}
		m.a.Given[key] = good
	}
}

func TestNameFrom(t *testing.T) {
	for host, want := range map[string]string{"N1.example.org": "n1", "kvm_3": "kvm-3", "localhost": "", "": "", "-": ""} {
		if got, _ := nameFrom(host); got != want {
			t.Errorf("%q: %q, want %q", host, got, want)
		}
	}
}

func TestProposeLinks(t *testing.T) {
	host := hostnet.Host{Interfaces: []hostnet.Interface{
		{Name: "eno1", Kind: "device", Index: 1, Up: true, Addresses: []netip.Prefix{netip.MustParsePrefix("10.1.0.2/24")}},
		{Name: "br0", Kind: "bridge", Index: 2, Up: true, Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")}},
	}}
	links, missing := proposeLinks(host, oneNode)
	if text, source := proposalText(links); text != "10.0.0.2,10.1.0.2" || source != "interfaces br0, eno1" || len(missing) > 0 {
		t.Errorf("%q %q %q: not in the order of n1", text, source, missing)
	}
	host.Interfaces = host.Interfaces[1:]
	if links, missing = proposeLinks(host, oneNode); len(links) > 0 || len(missing) != 1 || !strings.Contains(missing[0], "10.1.0.1, which is link 2 of n1") {
		t.Errorf("%v %q", links, missing)
	}
}

// fakeBMC answers as ipmitool does for a BMC with one port.
func fakeBMC(address string, users string) func(context.Context) (localbmc.BMC, error) {
	return func(context.Context) (localbmc.BMC, error) {
		return localbmc.BMC{Run: func(_ context.Context, argv ...string) ([]byte, error) {
			switch line := strings.Join(argv[3:], " "); {
			case line == "channel info 1":
				return []byte("Channel Medium Type   : 802.3 LAN\n"), nil
			case strings.HasPrefix(line, "channel info"):
				return nil, errors.New("run ipmitool: exit status 1")
			case line == "lan print 1":
				return []byte("IP Address Source : DHCP Address\nIP Address : " + address + "\nRMCP+ Cipher Suites : 1,2,3,17\n"), nil
			case strings.HasPrefix(line, "-c user list"):
				return []byte(users), nil
			case strings.HasPrefix(line, "raw"):
				return []byte(" a1 23 45 67 89 ab cd ef a1 23 45 67 89 ab cd 02\n"), nil
			}
			return nil, nil
		}}, nil
	}
}

func TestDetectedBMC(t *testing.T) {
	const free, full = "1,,true,false,false,NO ACCESS\n3,,true,false,false,NO ACCESS\n", "1,,true,false,false,NO ACCESS\n3,bob,true,false,true,USER\n"
	const guid = "a123456789abcdefa123456789abcd02"
	for name, c := range map[string]struct {
		given           map[string]string
		address, users  string
		login           map[int]error // by cipher suite
		guid            string        // over the network
		suite           int
		printed, failed string
	}{
		"created":         {given: map[string]string{"bmc-create-user": "true"}, users: free, guid: guid, suite: 17, printed: "by DHCP"},
		"other suite":     {given: map[string]string{"bmc-create-user": "true"}, users: free, guid: guid, login: map[int]error{17: ipmi.ErrCipher}, suite: 3},
		"unreachable":     {given: map[string]string{"bmc-create-user": "true"}, users: free, login: map[int]error{17: ipmi.ErrUnreachable}, suite: 17, printed: "both share a network card, as usual"},
		"another machine": {given: map[string]string{"bmc-create-user": "true"}, users: free, guid: oneNode.Nodes[0].BMC.GUID, failed: "belongs to another machine"},
		"table full":      {given: map[string]string{"bmc-create-user": "true"}, users: full, printed: "no free user among its 2. Create a user", failed: "Set bmc-password"},
		"given password":  {given: map[string]string{"bmc-password": "secret"}, users: full, guid: guid, suite: 17},
		"not agreed":      {users: free, printed: "there is no password for it"},
		"no address":      {given: map[string]string{"bmc-create-user": "true"}, address: "0.0.0.0", users: free, printed: "`ipmitool lan set 1 ipaddr ADDRESS`"},
	} {
		m, printed := newMachine(c.given)
		q := newBMCQuestions(m.a, oneNode, nil)
		if c.address == "" {
			c.address = "10.1.0.102"
		}
		q.open = fakeBMC(c.address, c.users)
		q.login = func(_ context.Context, spec core.BMCSpec) (string, error) { return c.guid, c.login[spec.CipherSuite] }
		spec, err := q.ask(t.Context())
		if !strings.Contains(printed.String(), c.printed) || (err == nil) != (c.failed == "") || err != nil && !strings.Contains(err.Error(), c.failed) {
			t.Errorf("%s: %v, printed %q", name, err, printed)
		}
		if err != nil {
			continue
		}
		if (spec == nil) != (c.suite == 0) || spec != nil && (spec.CipherSuite != c.suite || spec.User != "keepone" || spec.Password == "" || spec.GUID != guid) {
			t.Errorf("%s: %+v", name, spec)
		}
	}
}

func TestLoopbackOf(t *testing.T) {
	hosts := "127.0.0.1 localhost\n127.0.1.1\tn1.example.org n1 # Debian\n10.0.0.2 n2\n"
	for name, want := range map[string]string{"n1": "127.0.1.1", "n2": "", "n3": ""} {
		if got := loopbackOf(hosts, name); got != want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestNeededAccess(t *testing.T) {
	host := hostnet.Host{Interfaces: []hostnet.Interface{{Name: "eno1", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")}}}}
	got := neededAccess(host, addresses("10.0.0.2", "10.1.0.2"))
	if len(got) != 1 || got[0].Interface != "eno1" || !slices.Equal(got[0].TCP, []uint16{7480}) || !slices.Equal(got[0].UDP, []uint16{7481, 7482}) {
		t.Errorf("%+v", got)
	}
}

// TestOfferWatchdog: without a word of the operator no watchdog is used, and never one that keepone
// can't use.
func TestOfferWatchdog(t *testing.T) {
	used, free := watchdog.Found{Path: "/dev/watchdog0", Driver: "iTCO_wdt", Active: true}, watchdog.Found{Path: "/dev/watchdog1", Driver: "sp5100_tco"}
	soft, bmc := watchdog.Found{Path: "/dev/watchdog2", Driver: softdog}, watchdog.Found{Path: "/dev/watchdog3", Driver: "IPMI", Unfit: "waits"}
	for _, c := range []struct {
		devices []watchdog.Found
		given   string
		want    string // the device
		printed string
	}{
		{nil, "true", "", "has no watchdog"},
		{[]watchdog.Found{bmc}, "true", "", "has no watchdog"},
		{[]watchdog.Found{used}, "true", "", "Another program uses"},
		{[]watchdog.Found{soft}, "true", "", "only a software watchdog"},
		{[]watchdog.Found{bmc, soft, used, free}, "", "", "/dev/watchdog1 stays unused"},
		{[]watchdog.Found{bmc, soft, used, free}, "true", "/dev/watchdog1", ""},
	} {
		m, printed := newMachine(map[string]string{"watchdog": c.given})
		if c.given == "" {
			delete(m.a.Given, "watchdog")
		}
		if err := m.offerWatchdog(t.Context(), c.devices); err != nil || m.Watchdog != c.want || !strings.Contains(printed.String(), c.printed) {
			t.Errorf("%+v: %q, %v, printed %q", c.devices, m.Watchdog, err, printed)
		}
		file := config.DefaultNode()
		if m.UseWatchdog(&file, true); file.Watchdog.Device != c.want {
			t.Errorf("%+v: the node file has %+v", c.devices, file.Watchdog)
		}
	}
}

// TestCorrectBMC: after a wrong password an operator types the BMC's settings again, and does not
// have to begin anew.
func TestCorrectBMC(t *testing.T) {
	const own, foreign = "a123456789abcdefa123456789abcd02", "b123456789abcdefa123456789abcd02"
	for _, c := range []struct {
		name, next string // answer to "correct it"
		failures   int
		guid       string // that the BMC reports
		keep       string // answer to whether the GUID is this machine's
		logins     int
		want       string // GUID in the document
	}{
		{"corrected", "", 2, own, "no", 3, own},
		{"left for later", "later", 2, own, "no", 1, ""},
		{"another GUID", "", 0, foreign, "", 1, ""},
		{"another GUID, confirmed", "", 0, foreign, "yes", 1, foreign},
	} {
		logins := 0
		var spec *core.BMCSpec
		ask := func(con *console.Console) (err error) {
			a := &dialogue.Answers{Console: con, Asks: true}
			q := newBMCQuestions(a, core.Spec{}, nil)
			q.machine = own
			q.open = func(context.Context) (localbmc.BMC, error) { return localbmc.BMC{}, errors.New("no /dev/ipmi0") }
			q.login = func(context.Context, core.BMCSpec) (string, error) {
				if logins++; logins <= c.failures {
					return "", ipmi.ErrPassword
				}
				return c.guid, nil
			}
			spec, err = q.ask(t.Context())
			return err
		}
		screen, err := consoletest.Converse(t, ask, map[string]string{
			"Address of this node's BMC": "10.1.0.102", "Password of the BMC": "secret", "to correct the BMC": c.next, "reports the GUID": c.keep,
		})
		if err != nil || logins != c.logins || spec == nil || spec.Address != "10.1.0.102" || spec.User != "keepone" || spec.GUID != c.want {
			t.Errorf("%s: %+v after %d logins, %v\n%s", c.name, spec, logins, err, screen)
		}
	}
}

// TestWarnOfClock: a difference that may come from the measurement is not reported.
func TestWarnOfClock(t *testing.T) {
	for _, c := range []struct {
		clock core.ClockOffset
		want  string
	}{
		{core.ClockOffset{}, ""},
		{core.ClockOffset{Ahead: 40 * time.Millisecond, Precision: time.Millisecond}, ""},
		{core.ClockOffset{Ahead: 300 * time.Millisecond, Precision: 280 * time.Millisecond}, ""},
		{core.ClockOffset{Ahead: -time.Hour, Precision: 200 * time.Microsecond}, "1h0m0s behind the cluster's (± 1ms)"},
	} {
		m, printed := newMachine(nil)
		m.WarnOfClock(c.clock)
		if got := printed.String(); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c.clock, got)
		}
	}
}
