package backup

import (
	"bytes"
	"errors"
	"testing"
)

// TestCompare: Ceph may divide the changes in another way, but not change them.
func TestCompare(t *testing.T) {
	written := diffOf("a", "b", 99, change{at: 10, data: "abcdef"}, change{at: 20, zeros: 5}, change{at: 30, data: "xy\x00\x00"})
	for name, c := range map[string]struct {
		found []change
		same  bool
	}{
		"the same":            {[]change{{at: 10, data: "abcdef"}, {at: 20, zeros: 5}, {at: 30, data: "xy\x00\x00"}}, true},
		"in other parts":      {[]change{{at: 8, data: "..ab"}, {at: 12, data: "cdef......"}, {at: 30, data: "x"}, {at: 31, data: "y"}}, false},
		"without zeros":       {[]change{{at: 10, data: "abc"}, {at: 13, data: "def"}, {at: 30, data: "xy"}}, true},
		"with more around it": {[]change{{at: 0, data: "0123456789abcdef"}, {at: 16, zeros: 14}, {at: 30, data: "xy"}, {at: 40, data: "z"}}, true},
		"one byte differs":    {[]change{{at: 10, data: "abcdeF"}, {at: 30, data: "xy"}}, false},
		"an end is missing":   {[]change{{at: 10, data: "abcde"}, {at: 30, data: "xy"}}, false},
		"all is missing":      {nil, false},
		"zeros are not zero":  {[]change{{at: 10, data: "abcdef"}, {at: 24, data: "1"}, {at: 30, data: "xy"}}, false},
	} {
		err := Compare(bytes.NewReader(written), bytes.NewReader(diffOf("a", "b", 99, c.found...)), func(uint64) {})
		if c.same != (err == nil) || err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, cut := range [][2][]byte{{written[:len(written)-1], written}, {written, written[:len(written)-1]}} {
		if err := Compare(bytes.NewReader(cut[0]), bytes.NewReader(cut[1]), func(uint64) {}); !errors.Is(err, ErrDamaged) {
			t.Errorf("an incomplete diff: %v", err)
		}
	}
}
