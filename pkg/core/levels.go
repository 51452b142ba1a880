package core

import (
	"reflect"
	"strconv"
)

// The feature levels of this release and of the previous one. A release raises the level by one whenever an older version
// would halt at something that it may commit: a command, a field of a command, a setting, or a field of State. A feature
// is not used until State.Level shows that every member supports it. The numbers are stored, so they never change.
const (
	// OldestLevel is the level of OldestVersion. This version runs together with no older one, see State.IsTooOld.
	OldestLevel = 20
	// LevelSafeDefaults is the level of version 0.6.
	LevelSafeDefaults = 21
	// Level is the highest level that this version supports.
	Level = LevelSafeDefaults + ahead
)

// OldestVersion is the previous release.
const OldestVersion = "0.5.0"

// levelOfSpec returns the lowest level at which every member understands the document.
func levelOfSpec(s Spec) int {
	return max(levelOfFields(reflect.ValueOf(s)), levelIf(s.usesContainerLogin(), LevelSafeDefaults))
}

// levelOfFields returns the highest level of the fields that are set in v, at any depth, or 0.
//
// A field that is newer than OldestLevel has a tag such as level:"21". A document needs that level if the field is set,
// because an older member halts at a log entry with an unknown field. The default of a new setting must therefore be the
// zero value, and must be omitted from JSON.
func levelOfFields(v reflect.Value) int {
	level := 0
	switch v.Kind() {
	case reflect.Pointer:
		return levelOfFields(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			level = max(level, levelOfFields(v.Index(i)))
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			isEmptyList := value.Kind() == reflect.Slice && value.Len() == 0
			if field.IsExported() && !value.IsZero() && !isEmptyList {
				level = max(level, levelOfField(field), levelOfFields(value))
			}
		}
	}
	return level
}

// levelOfField returns the level in the tag of a field, or 0 if it has none.
func levelOfField(field reflect.StructField) int {
	level, _ := strconv.Atoi(field.Tag.Get("level"))
	return level
}
