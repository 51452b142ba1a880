package core

import (
	"maps"
	"reflect"
	"slices"
	"testing"
)

// TestSettingLevelsNameFields: a misspelled or removed field must not stay in the table. TestEveryFieldIsDeclared in
// pkg/config checks the other direction.
func TestSettingLevelsNameFields(t *testing.T) {
	for in, levels := range settingLevels {
		for name := range levels {
			if _, ok := in.FieldByName(name); !ok {
				t.Errorf("%s has no field %s", in, name)
			}
		}
	}
}

// TestReleasedLevelsGainNoSetting: a released version would halt at a new setting that claims its level.
func TestReleasedLevelsGainNoSetting(t *testing.T) {
	const lastReleased = 20
	released := map[int]int{0: 58, 2: 1, 4: 1, 5: 3, 8: 1, 9: 1, 11: 14, 12: 6, 13: 6, 14: 1, 15: 26, 16: 6, 17: 1, 18: 7, 20: 1}
	counted := map[int]int{}
	for _, levels := range settingLevels {
		for _, level := range levels {
			counted[level]++
		}
	}
	for _, level := range slices.Sorted(maps.Keys(counted)) {
		if level <= lastReleased && counted[level] != released[level] {
			t.Errorf("level %d has %d settings, and was released with %d: a new setting needs a new level", level, counted[level], released[level])
		}
	}
}

// TestNewerSettingsAreOmittedFromJSON: an older member rejects an unknown field even if the value is the default. A field
// is safe if it is omitted when empty, or if it is as old as the type that contains it.
func TestNewerSettingsAreOmittedFromJSON(t *testing.T) {
	for in, levels := range settingLevels {
		levelOfType := slices.Min(slices.Collect(maps.Values(levels)))
		for field := range in.Fields() {
			tag := field.Tag.Get("json")
			isOmitted := tag == ",omitzero" || (tag == ",omitempty" && field.Type.Kind() != reflect.Struct)
			if levels[field.Name] > levelOfType && !isOmitted {
				t.Errorf(`%s.%s needs the tag json:",omitzero"`, in, field.Name)
			}
		}
	}
}

func TestUnlistedSettingIsRefused(t *testing.T) {
	type future struct{ Setting int }
	if got := levelOfFields(reflect.ValueOf(future{Setting: 1})); got <= Level {
		t.Errorf("a field without a level may be committed at level %d", got)
	}
	if got := levelOfFields(reflect.ValueOf(future{})); got != levelInitial {
		t.Errorf("a field that is not set needs level %d", got)
	}
}

func TestEmptyListNeedsNoLevel(t *testing.T) {
	if got := levelOfSpec(Spec{Hosts: []HostSpec{}, Notify: []NotifySpec{}}); got != levelInitial {
		t.Errorf("got level %d", got)
	}
}

// TestAutoMapperNeedsItsLevel: the field is old, but an older member does not know the value.
func TestAutoMapperNeedsItsLevel(t *testing.T) {
	for mapper, want := range map[string]int{MapperKernel: levelInitial, MapperLibrary: levelInitial, MapperAuto: levelHostSettings} {
		spec := Spec{Services: []ServiceSpec{{Volume: VolumeSpec{Mapper: mapper}}}}
		if got := levelOfSpec(spec); got != want {
			t.Errorf("mapper %s needs level %d, want %d", mapper, got, want)
		}
	}
}
