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
