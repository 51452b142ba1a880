package core

import (
	"reflect"
	"strings"
	"testing"
)

func TestFactsOfEveryCommandAreTruncated(t *testing.T) {
	tried := 0
	for _, kind := range Kinds() {
		pointer, _ := NewCommand(kind)
		field := reflect.ValueOf(pointer).Elem().FieldByName("Facts")
		if !field.IsValid() {
			continue
		}
		tried++
		field.Set(reflect.ValueOf(&EventFacts{What: "tried", Detail: strings.Repeat("x", 2*MaxText)}))
		got := reflect.ValueOf(WithFacts(commandValue(pointer))).FieldByName("Facts").Interface().(*EventFacts)
		if got.What != "tried" || len(got.Detail) > MaxText+len("…") {
			t.Errorf("%s has the facts %s with a detail of %d bytes", kind, got.What, len(got.Detail))
		}
	}
	if tried == 0 {
		t.Error("no command has facts")
	}
}
