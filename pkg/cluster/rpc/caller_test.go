package rpc

import "testing"

func TestOnlyRootNamesTheUserBehindSudo(t *testing.T) {
	const unknown = 4_000_000
	for want, callers := range map[string][]Caller{
		"anna":        {{sudoUser: "anna"}},
		"root":        {{}, {sudoUser: "keepone's power plan"}, {sudoUser: "a\nb"}},
		"uid 4000000": {{UID: unknown, sudoUser: "anna"}},
	} {
		for _, caller := range callers {
			if got := caller.Name(); got != want {
				t.Errorf("%+v has the name %q", caller, got)
			}
		}
	}
}
