package phrase

import (
	"net/netip"
	"testing"
	"time"
)

func TestPhrases(t *testing.T) {
	addresses := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
	for _, c := range []struct{ got, want string }{
		{Count(0, "node"), "0 nodes"},
		{Count(1, "node"), "1 node"},
		{CountWith(3, "VM is", "VMs are"), "3 VMs are"},
		{Enumerate(nil, "and"), ""},
		{Enumerate([]string{"a"}, "and"), "a"},
		{Enumerate([]string{"a", "b", "c"}, "or"), "a, b or c"},
		{List(addresses), "10.0.0.1, fd00::1"},
		{FirstLine("\nfirst\nsecond"), "first"},
		{DurationSetting(0), "0s"},
		{DurationSetting(10 * time.Second), "10s"},
		{DurationSetting(10 * time.Minute), "10m"},
		{DurationSetting(70 * time.Minute), "1h10m"},
		{DurationSetting(168 * time.Hour), "168h"},
		{SizeSetting(0), "0M"},
		{SizeSetting(1536 << 20), "1536M"},
		{SizeSetting(40 << 30), "40G"},
		{SizeSetting(2 << 40), "2T"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestScales(t *testing.T) {
	for d, want := range map[time.Duration][3]string{
		1400 * time.Millisecond: {"1.4 s", "1.4 s", "1 s"},
		119 * time.Second:       {"119 s", "119 s", "119 s"},
		2 * time.Minute:         {"2 min", "2 minutes", "2 min"},
		3 * time.Hour:           {"3 h", "3 hours", "180 min"},
		3 * day:                 {"3 d", "72 hours", "4320 min"},
	} {
		got := [3]string{Short.Format(d), Spelled.Format(d), Whole.Format(d)}
		if got != want {
			t.Errorf("%s: got %q, want %q", d, got, want)
		}
	}
}
