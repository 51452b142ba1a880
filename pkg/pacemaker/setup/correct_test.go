package setup

import (
	"strings"
	"testing"
)

func TestCorrectionOfAnOlderSetup(t *testing.T) {
	const older = `<cib><configuration><resources>
<primitive id="own"><!--keep this--><meta_attributes id="own-meta"/></primitive>
<group id="group-one"><primitive id="container-one" provider="keepone"/></group>
<clone id="rbd-one-clone">
<meta_attributes id="rbd-one-clone-meta"><nvpair name="promotable"/></meta_attributes>
<primitive id="rbd-one" provider="keepone"/>
<meta_attributes id="rbd-one-clone-meta_attributes"><nvpair name="target-role"/></meta_attributes>
</clone>
</resources></configuration></cib>`
	const want = `<resources><clone id="rbd-one-clone">
<meta_attributes id="rbd-one-clone-meta_attributes"><nvpair name="promotable"/><nvpair name="target-role"/></meta_attributes>
<primitive id="rbd-one" provider="keepone"/>
</clone>
<primitive id="own"><!--keep this--><meta_attributes id="own-meta"/></primitive>
<group id="group-one"><primitive id="container-one" provider="keepone"/></group>
</resources>`
	resources, differences, err := Correct([]byte(older))
	got := strings.NewReplacer(`"></nvpair>`, `"/>`, `"></primitive>`, `"/>`, `"></meta_attributes>`, `"/>`).Replace(string(resources))
	if err != nil || len(differences) != 2 || got != strings.ReplaceAll(want, "\n", "") {
		t.Errorf("got %v, the differences %q and\n%s", err, differences, got)
	}
}

func TestTodaysSetupNeedsNoCorrection(t *testing.T) {
	for name, s := range setups() {
		if _, differences, err := Correct([]byte(s.XML())); err != nil || len(differences) > 0 {
			t.Errorf("%s: got %q and %v", name, differences, err)
		}
	}
}
