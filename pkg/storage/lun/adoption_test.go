package lun

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestIsBegunBy(t *testing.T) {
	u := Unit{id: "6001"}
	for _, c := range []struct {
		name   string
		header *Header
		want   bool
	}{
		{"its own", &Header{WWN: "6001", Making: "then", Adoption: "1a"}, true},
		{"an empty LUN", nil, false},
		{"no file system yet", &Header{WWN: "6001", Making: "then"}, false},
		{"another adoption", &Header{WWN: "6001", Making: "then", Adoption: "2b"}, false},
		{"a copy", &Header{WWN: "6002", Making: "then", Adoption: "1a"}, false},
		{"complete", &Header{WWN: "6001", Adoption: "1a"}, false},
	} {
		if got := u.IsBegunBy(c.header, "1a"); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}

func TestLongestFirstBlockOfAnAdoption(t *testing.T) {
	u := Unit{spec: core.VolumeSpec{LUN: core.SCSIPrefix + strings.Repeat("1", 250), Owner: strings.Repeat("o", 127)}}
	u.id = idOf(u.spec)
	h := u.Own(Header{
		Size: 1 << 50, Epoch: 1 << 31, Started: 1 << 31, Group: "keepone_" + u.id, ThinSize: 1 << 50,
		Making: "2026-01-02T03:04:05Z", Adoption: "0123456789abcdef",
	})
	if err := h.encode(make([]byte, headerSize)); err != nil {
		t.Error(err)
	}
}
