package version

import (
	"runtime/debug"
	"testing"
)

func TestCommitOf(t *testing.T) {
	for want, info := range map[string]debug.BuildInfo{
		"v0.1.1":   {Main: debug.Module{Version: "v0.1.1"}},
		"0123abcd": {Main: debug.Module{Version: "(devel)"}, Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "0123abcd4567"}}},
		unknown:    {Main: debug.Module{Version: "(devel)"}},
	} {
		if got := commitOf(&info); got != want {
			t.Errorf("%+v: %s, want %s", info, got, want)
		}
	}
}
