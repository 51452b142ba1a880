package lxcspec

import (
	"slices"
	"testing"
)

func TestHostLinks(t *testing.T) {
	if got := HostLinks("ko-one"); !slices.Equal(got, []string{"ko-one", "k1-one", "k2-one", "k3-one"}) {
		t.Errorf("got %v", got)
	}
	if got := HostLinks(""); got != nil {
		t.Errorf("a container without a link has %v", got)
	}
}
