package core

import "testing"

func TestShareHasSource(t *testing.T) {
	for _, c := range []struct {
		configured, mounted string
		want                bool
	}{
		{"nas:/export/one", "nas:/export/one", true},
		{"NAS:/export//one/", "nas:/export/one", true},
		{"[fd00::1]:/", "[FD00::1]:/", true},
		{"//NAS/one/", "//nas/one", true},
		{"gluster1:one", "gluster1:one", true},
		{"m1:6789,m2:6789,m3:6789:/one", "m4:6789,m1:6789,m2:6789:/one", true},
		{"m1:6789,m2:6789:/one", "m3:6789,m4:6789:/one", false},
		{"m1:6789,m2:6789:/one", "m1:6789:/two", false},
		{"nas:/export/One", "nas:/export/one", false},
		{"nas:/export", "nas:/export/one", false},
		{"nas:/export/one", "nas2:/export/one", false},
		{"nas:/export/one", "tmpfs", false},
	} {
		if got := (ShareSpec{Source: c.configured}).HasSource(c.mounted); got != c.want {
			t.Errorf("%s is %s: %t", c.mounted, c.configured, got)
		}
	}
}
