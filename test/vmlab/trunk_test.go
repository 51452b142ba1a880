package vmlab

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

var began = time.Unix(1_700_000_000, 0)

// frameFrom returns a frame with the address of its sender and receiver, each of which ends in the
// given byte.
func frameFrom(sender, receiver byte, text string) []byte {
	return slices.Concat([]byte{2, 0, 0, 0, 0, receiver, 2, 0, 0, 0, 0, sender, 8, 0}, []byte(text))
}

// greetAll has the guest's bond agree with the switch on all cables.
func greetAll(t *testing.T, trunk *trunk, now time.Time) {
	t.Helper()
	for cable := range lab.Cables {
		hello := lacpMessage{Actor: lacpPort{System: [6]byte{0x52, 0x54}, Key: 9, Port: uint16(cable + 1), State: lacpActive | lacpAggregatable}}
		for range 3 {
			_, answer := trunk.fromVM(cable, hello.frame(), now)
			if answer == nil {
				break
			}
			m, err := parseLACP(answer)
			if err != nil {
				t.Fatal(err)
			}
			hello.Partner = m.Actor
			hello.Actor.State |= lacpSync | lacpCollecting | lacpDistributing
		}
	}
}

func TestChannel(t *testing.T) {
	t.Parallel()
	trunk := newTrunk(lab.Trunk{LACP: true})
	if _, cables := trunk.toVM(frameFrom(1, 2, ""), began); len(cables) != 0 {
		t.Errorf("cables %v are used without an agreement", cables)
	}
	if forward, _ := trunk.fromVM(0, frameFrom(2, 1, ""), began); forward != nil {
		t.Error("a frame passed without an agreement")
	}
	greetAll(t, trunk, began)
	used := map[int]bool{}
	for sender := range byte(8) {
		_, cables := trunk.toVM(frameFrom(sender, 2, ""), began)
		if len(cables) != 1 {
			t.Fatalf("a frame is sent on cables %v, not on one", cables)
		}
		used[cables[0]] = true
	}
	if len(used) != lab.Cables {
		t.Errorf("only cables %v are used", used)
	}
	trunk.plug(1, false)
	for sender := range byte(8) {
		if _, cables := trunk.toVM(frameFrom(sender, 2, ""), began); !slices.Equal(cables, []int{0}) {
			t.Errorf("cables %v carry a frame, cable 1 is unplugged", cables)
		}
	}
	if forward, _ := trunk.fromVM(1, frameFrom(2, 1, ""), began); forward != nil {
		t.Error("a frame came from an unplugged cable")
	}
	if _, cables := trunk.toVM(frameFrom(1, 2, ""), began.Add(lacpLifetime)); len(cables) != 0 {
		t.Errorf("cables %v are used though the host is silent", cables)
	}
}

// TestSeparatePorts follows a guest's address from one cable to the other, as in active-backup.
func TestSeparatePorts(t *testing.T) {
	t.Parallel()
	trunk := newTrunk(lab.Trunk{})
	expect := func(want ...int) {
		t.Helper()
		if _, cables := trunk.toVM(frameFrom(1, 2, ""), began); !slices.Equal(cables, want) {
			t.Errorf("cables %v, expected %v", cables, want)
		}
	}
	expect(0, 1)
	if forward, _ := trunk.fromVM(0, frameFrom(2, 1, "x"), began); !bytes.Equal(forward, frameFrom(2, 1, "x")) {
		t.Errorf("forwarded %q", forward)
	}
	expect(0)
	trunk.plug(0, false)
	expect(1)
	trunk.plug(0, true)
	trunk.fromVM(1, frameFrom(2, 1, ""), began)
	expect(1)
}

func TestVLAN(t *testing.T) {
	t.Parallel()
	trunk := newTrunk(lab.Trunk{VLAN: 100})
	plain := frameFrom(1, 2, "text")
	out, _ := trunk.toVM(plain, began)
	if want := "020000000002" + "020000000001" + "81000064" + "0800" + hex.EncodeToString([]byte("text")); hex.EncodeToString(out) != want {
		t.Errorf("tagged frame is %x, expected %s", out, want)
	}
	if back, _ := trunk.fromVM(0, out, began); !bytes.Equal(back, plain) {
		t.Errorf("untagged frame is %x, expected %x", back, plain)
	}
	out[15]++
	for name, frame := range map[string][]byte{"no tag": plain, "another VLAN": out, "short": out[:13]} {
		if forward, _ := trunk.fromVM(0, frame, began); forward != nil {
			t.Errorf("%s: %x was forwarded", name, forward)
		}
	}
}

// debianBond is a message that a bond of Debian's kernel 6.1 sent to the switch.
const debianBond = "0180c200000252540077110188090101" + "0114ffff168c1925db75000900ff00013d000000" +
	"0214800002000000f0aa0001800000023d000000" + "03100000000000000000000000000000" + "0000"

func TestParseBondMessage(t *testing.T) {
	t.Parallel()
	frame, err := hex.DecodeString(debianBond + strings.Repeat("00", 50))
	if err != nil {
		t.Fatal(err)
	}
	const inUse = lacpActive | lacpAggregatable | lacpSync | lacpCollecting | lacpDistributing
	want := lacpMessage{
		Actor:   lacpPort{0xffff, [6]byte{0x16, 0x8c, 0x19, 0x25, 0xdb, 0x75}, 9, 0xff, 1, inUse},
		Partner: lacpPort{0x8000, switchMAC, 1, 0x8000, 2, inUse},
	}
	if got, err := parseLACP(frame); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestParseLACP(t *testing.T) {
	t.Parallel()
	m := lacpMessage{Actor: lacpPort{System: switchMAC, Port: 2, State: lacpSync}, Partner: lacpPort{SystemPriority: 7, Key: 3}}
	frame := m.frame()
	if got, err := parseLACP(frame); err != nil || got != m || len(frame) != 124 {
		t.Errorf("%+v, %v, %d bytes", got, err, len(frame))
	}
	marker := slices.Clone(frame)
	marker[etherHeader] = 2
	for name, frame := range map[string][]byte{"empty": nil, "cut off": frame[:80], "marker protocol": marker, "IPv4": frameFrom(1, 2, strings.Repeat("x", 110))} {
		if _, err := parseLACP(frame); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
