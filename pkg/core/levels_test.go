package core

import (
	"reflect"
	"testing"
)

// settingFields returns the fields of a struct of this package, and of the structs in it.
func settingFields(in reflect.Type, found map[string]reflect.StructField) map[string]reflect.StructField {
	for in.Kind() == reflect.Pointer || in.Kind() == reflect.Slice {
		in = in.Elem()
	}
	if in.Kind() != reflect.Struct || in.PkgPath() != reflect.TypeFor[Spec]().PkgPath() {
		return found
	}
	for field := range in.Fields() {
		found[in.Name()+"."+field.Name] = field
		settingFields(field.Type, found)
	}
	return found
}

// TestNewSettingsHaveALevel: a member of the previous release halts at an unknown field, even if the value is the default.
func TestNewSettingsHaveALevel(t *testing.T) {
	const releasedFields = 133 // of OldestVersion
	untagged := 0
	for name, field := range settingFields(reflect.TypeFor[Spec](), map[string]reflect.StructField{}) {
		if field.Tag.Get("level") == "" {
			untagged++
			continue
		}
		if level := levelOfField(field); level <= OldestLevel || level > Level {
			t.Errorf("%s has the level %q, which is not one of this version", name, field.Tag.Get("level"))
		}
		if tag := field.Tag.Get("json"); tag != ",omitzero" && (tag != ",omitempty" || field.Type.Kind() == reflect.Struct) {
			t.Errorf(`%s needs the tag json:",omitzero"`, name)
		}
	}
	if untagged != releasedFields {
		t.Errorf(`%d settings have no level, and %d were released: a new one needs a tag such as level:"%d"`, untagged, releasedFields, Level)
	}
}

func TestSettingThatIsNotSetNeedsNoLevel(t *testing.T) {
	type future struct {
		Number int   `level:"99"`
		List   []int `level:"99"`
	}
	for want, value := range map[int]future{0: {List: []int{}}, 99: {List: []int{0}}} {
		if got := levelOfFields(reflect.ValueOf(value)); got != want {
			t.Errorf("%+v needs level %d", value, got)
		}
	}
}
