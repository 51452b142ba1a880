package ceph

import (
	"bytes"
	"testing"
)

func TestNumbersThatAreNotFinite(t *testing.T) {
	var got struct {
		Name   string
		Weight float64
	}
	const output = `{"a":inf,"name":"inf \" nan \\","b":[-inf, nan,-nan,NaN,Infinity,-Infinity],"weight":1.5}`
	if err := Unmarshal([]byte(output), &got); err != nil || got.Name != `inf " nan \` || got.Weight != 1.5 {
		t.Errorf("%+v, %v", got, err)
	}
	if err := UnmarshalFirst([]byte(output+"[]"), &got); err != nil {
		t.Error(err)
	}
	for _, malformed := range []string{`{"weight":inf}`, `{"a":info}`, `{"a":inf`, output + "[]", ""} {
		if Unmarshal([]byte(malformed), &got) == nil {
			t.Errorf("%q is accepted", malformed)
		}
	}
}

func TestOSDDumpWithAnInfiniteReadBalance(t *testing.T) {
	given := answers(t, "three-hosts")
	given["osd dump"] = bytes.Replace(given["osd dump"], []byte(`"pool_name"`), []byte(`"read_balance":{"score_acting":inf},"pool_name"`), 1)
	layout, err := Parse(given)
	if err != nil || len(layout.OSDs) == 0 {
		t.Fatalf("%d OSDs, %v", len(layout.OSDs), err)
	}
	if _, err := ParseHealth([]byte(`{}`), given["osd dump"], layout, nodes()); err != nil {
		t.Error(err)
	}
}
