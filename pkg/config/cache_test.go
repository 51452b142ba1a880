package config

import "testing"

func TestParseSize(t *testing.T) {
	for text, want := range map[string]uint64{"512M": 512 << 20, "20G": 20 << 30, "1t": 1 << 40, "20GiB": 20 << 30, "20GB": 20 << 30} {
		if got, err := ParseSize(text); err != nil || got != want {
			t.Errorf("%s is %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "G", "0G", "-1G", "1.5G", "20", "99999999999999999999G", "18446744073709551615T"} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("%q passed as %d", text, got)
		}
	}
}
