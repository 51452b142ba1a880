package ipmi_test

import (
	"encoding/hex"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bougou/go-ipmi/pkg/bmc"
	"github.com/bougou/go-ipmi/pkg/clock"
	"github.com/bougou/go-ipmi/pkg/hal/mock"
	"github.com/bougou/go-ipmi/pkg/server"
	"github.com/bougou/go-ipmi/pkg/transport/udp"

	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// wire is the fake BMC's socket. It can lose and delay incoming datagrams.
type wire struct {
	*udp.Conn
	dead atomic.Bool
	slow atomic.Int64
}

func (w *wire) ReadFrom(p []byte) (int, net.Addr, error) {
	for {
		n, from, err := w.Conn.ReadFrom(p)
		if err == nil && w.dead.Load() {
			continue
		}
		if late := w.slow.Load(); err == nil && late > 0 && p[5] == 0xC0 && p[4] == 6 {
			time.Sleep(time.Duration(late)) // the slow BMC itself, not a way to wait for one
		}
		return n, from, err
	}
}

func fakeBMC(t *testing.T, guid string) rig { return fakeWith(t, guid, testPassword) }

func fakeWith(t *testing.T, guid, password string) rig {
	t.Helper()
	raw := make([]byte, 16)
	if _, err := hex.Decode(raw, []byte(guid)); err != nil {
		t.Fatal(err)
	}
	hal := mock.New()
	fake := bmc.New(bmc.DeviceInfo{DeviceID: 32, IPMIVersion: 0x20}, [16]byte(raw), hal, bmc.WithClock(clock.Real))
	user, err := fake.Users.Add(2, testUser)
	if err != nil {
		t.Fatal(err)
	}
	user.SetPassword([]byte(password))
	user.Enabled = true
	user.ChannelAccess[1] = bmc.UserChannelAccess{MaxPrivilege: bmc.PrivilegeLevelOperator, Enabled: true}
	conn, err := udp.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w := &wire{Conn: conn}
	srv := server.NewServer(fake, w)
	done := make(chan struct{})
	go func() { defer close(done); _ = srv.Serve(t.Context()) }()
	t.Cleanup(func() { _ = srv.Close(); <-done })
	set := func(on bool) { _ = hal.Chassis().SetPower(t.Context(), on) }
	set(true)
	return rig{
		address: conn.LocalAddr().String(),
		guid:    guid,
		set:     set,
		on:      func() bool { on, _ := hal.Chassis().PowerState(t.Context()); return on },
		dead:    w.dead.Store,
		slow:    func(d time.Duration) { w.slow.Store(int64(d)) },
	}
}

func TestFake(t *testing.T) { testBMC(t, fakeBMC) }

// The fake has what ipmi_sim lacks: another suite than 3.
func TestSuites(t *testing.T) {
	for id, want := range map[int]string{3: "", 8: "BMC refuses cipher_suite 8: set cipher_suite to 17 or 3, which it accepts", 17: ""} {
		bmc := open(t, fakeBMC(t, testGUID), func(c *ipmi.Config) { c.CipherSuite = id })
		report, err := bmc.Check(t.Context())
		if want == "" && (err != nil || report.Power.State != ipmi.On) || want != "" && (!errors.Is(err, ipmi.ErrCipher) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%d: %+v, %v", id, report, err)
		}
	}
}

// There are BMCs that take a password of 20 bytes, and work with the first 16.
func TestShortenedPassword(t *testing.T) {
	const password = "20 bytes, all needed"
	for kept, want := range map[int]error{20: nil, 16: nil, 15: ipmi.ErrPassword} {
		bmc := open(t, fakeWith(t, testGUID, password[:kept]), func(c *ipmi.Config) { c.Password = ipmi.Password(password) })
		if _, err := bmc.Power(t.Context()); !errors.Is(err, want) {
			t.Errorf("%d bytes: %v", kept, err)
		}
	}
}

// There are boards that hold the session to the privilege with which it was opened.
func TestOpensAsOperator(t *testing.T) {
	const operator = 3
	r, p := across(t, fakeBMC(t, testGUID))
	strict := func(b []byte) bool { return b[5] != 0x10 || b[17] == operator }
	p.takes.Store(&strict)
	wantPower(t, open(t, r, nil), ipmi.On)
}

// A BMC, or a host that poses as one, that accepts less than the requested security gets no
// session, and the error says why.
func TestWeakerSuite(t *testing.T) {
	const offered = 16 + 16 // position of the login's algorithm; the others follow at intervals of eight
	for i := range 3 {
		r, p := across(t, fakeBMC(t, testGUID))
		weaken := forger(func(b []byte) [][]byte {
			if b[5] == 0x11 {
				b[offered+8*i] = 0
			}
			return [][]byte{b}
		})
		p.forge.Store(&weaken)
		if _, err := open(t, r, nil).Power(t.Context()); !errors.Is(err, ipmi.ErrCipher) {
			t.Errorf("%d: %v", i, err)
		}
	}
}
