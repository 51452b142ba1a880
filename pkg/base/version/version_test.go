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

func TestBuild(t *testing.T) {
	defer func(commit string) { Commit = commit }(Commit)
	for commit, want := range map[string]string{"0123abcd": Version + " (0123abcd)", unknown: Version} {
		Commit = commit
		if got := Build(); got != want {
			t.Errorf("commit %s: %q, want %q", commit, got, want)
		}
	}
}
