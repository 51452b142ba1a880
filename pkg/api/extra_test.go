package api

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestExtra: a feature's member stands beside the fields, as nodes of other versions have it, and
// survives a node that does not know it.
func TestExtra(t *testing.T) {
	const sizes, unknown = Field[map[string]int]("Sizes"), Field[string]("Later")
	own := Own{ShuttingDown: true}
	sizes.Set(&own.Extra, map[string]int{"one": 7})
	unknown.Set(&own.Extra, "")
	facts := Facts{Self: "n1", Own: map[core.NodeName]Own{"n1": own}}
	for range 2 {
		text, err := json.Marshal(facts)
		if err != nil || !strings.Contains(string(text), `"Own":{"n1":{"ShuttingDown":true,"Sizes":{"one":7}}}`) {
			t.Fatalf("%s, %v", text, err)
		}
		facts = Facts{}
		if err := json.Unmarshal(text, &facts); err != nil {
			t.Fatal(err)
		}
		got := facts.Own["n1"]
		if facts.Self != "n1" || len(facts.Extra) > 0 || !got.ShuttingDown || len(got.Extra) != 1 || sizes.Of(got.Extra)["one"] != 7 {
			t.Errorf("%+v", facts)
		}
	}
}

// TestExtraOfAnotherType: what can't be read counts as missing, and the rest is read.
func TestExtraOfAnotherType(t *testing.T) {
	var own Own
	if err := json.Unmarshal([]byte(`{"ShuttingDown":true,"Sizes":{"one":7,"two":"x"}}`), &own); err != nil {
		t.Fatal(err)
	}
	if got := Field[map[string]int]("Sizes").Of(own.Extra); got != nil || !own.ShuttingDown {
		t.Errorf("%v, %+v", got, own)
	}
}

// TestExtraWithoutFields: an object whose fields are all left out is still valid.
func TestExtraWithoutFields(t *testing.T) {
	var own Own
	Field[int]("Size").Set(&own.Extra, 7)
	if text, err := json.Marshal(own); err != nil || string(text) != `{"Size":7}` {
		t.Errorf("%s, %v", text, err)
	}
}
