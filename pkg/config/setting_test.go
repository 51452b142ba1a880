package config

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// derivedFields are computed by the parser or set in requests, and have no key.
var derivedFields = []string{"Services.Volume.Owner", "Services.Backup.Place.Key"}

// TestEveryFieldIsDeclared sets each field of core.Spec in turn. CONTRIBUTING.md explains how to add a setting.
func TestEveryFieldIsDeclared(t *testing.T) {
	fields := fieldPaths(reflect.TypeFor[core.Spec](), "")
	if !slices.Contains(fields, "Hosts.BMC.Devices.Agent") {
		t.Fatalf("nested fields are missing: %v", fields)
	}
	for _, path := range fields {
		if slices.Contains(derivedFields, path) {
			continue
		}

		with, without := fullSpec(t, fields), fullSpec(t, fields)
		if field := fieldAt(&with, path); field.IsZero() {
			setSample(t, field)
		}
		fieldAt(&without, path).SetZero()
		keys := changedKeys(EffectiveDocument(without), EffectiveDocument(with))
		if len(keys) == 0 {
			t.Errorf("%s has no line in `keepone config show`: declare a setting for it", path)
		}
		if !slices.ContainsFunc(keys, hasReferenceRow) {
			t.Errorf("%s has no row in the reference", path)
		}
		if len(Diff(with, without)) == 0 {
			t.Errorf("%s has no line in `keepone config diff`: give its setting an effect", path)
		}
	}
}

func TestEverySettingHasAnEffect(t *testing.T) {
	for _, table := range documentReference() {
		for _, k := range table.keys {
			if k.effect == "" {
				t.Errorf("%s has no effect", joinPath(table.table, k.key))
			}
		}
	}
}

// TestSensitiveSettingsAreSealed: secrets are found by their key alone, so no table may use such a key for a public value.
func TestSensitiveSettingsAreSealed(t *testing.T) {
	for _, table := range documentReference() {
		for _, k := range table.keys {
			_, isSensitive := k.field.effective().(sensitive)
			if isSealed := slices.Contains(secretKeys, k.key); isSealed != isSensitive {
				t.Errorf("%s: in secretKeys: %t, sensitive: %t", joinPath(table.table, k.key), isSealed, isSensitive)
			}
		}
	}
}

// TestDiffOfVolumeAndBackupOptions: these settings are not part of the summaries of their tables.
func TestDiffOfVolumeAndBackupOptions(t *testing.T) {
	old := core.ServiceSpec{Name: "one", Backup: core.BackupSpec{Place: core.BackupPlace{To: "rbd:b/one"}}}
	changed := old
	changed.Volume.Thin = true
	changed.Backup.Place.CephUser = "backup"
	var got []string
	for _, change := range Diff(core.Spec{Services: []core.ServiceSpec{old}}, core.Spec{Services: []core.ServiceSpec{changed}}) {
		got = append(got, change.String())
	}
	want := []string{
		"service one: thin false → true (at once): an existing volume is not converted",
		"service one: backup: ceph_user (none) → backup (at once)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// fieldPaths returns the paths of all fields in a struct that are not structs of pkg/core themselves.
func fieldPaths(in reflect.Type, path string) []string {
	for in.Kind() == reflect.Pointer || in.Kind() == reflect.Slice {
		in = in.Elem()
	}
	if in.Kind() != reflect.Struct || in.PkgPath() != reflect.TypeFor[core.Spec]().PkgPath() {
		return []string{path}
	}
	var paths []string
	for field := range in.Fields() {
		paths = append(paths, fieldPaths(field.Type, joinPath(path, field.Name))...)
	}
	return paths
}

// fieldAt returns the field with this path.
func fieldAt(spec *core.Spec, path string) reflect.Value {
	v := reflect.ValueOf(spec).Elem()
	for name := range strings.SplitSeq(path, ".") {
		v = element(v).FieldByName(name)
	}
	return v
}

// element returns the target of a pointer, the first element of a slice, or v itself. It allocates what is missing.
func element(v reflect.Value) reflect.Value {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return v.Elem()
	case reflect.Slice:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		return v.Index(0)
	}
	return v
}

// setSample sets a field to a value that is neither zero nor a default.
func setSample(t *testing.T, field reflect.Value) {
	t.Helper()
	field = element(field)
	samples := []any{
		true, 7, uint64(7 << 30), 7 * time.Minute,
		map[string]string{"ip": "10.0.0.7"},
		netip.MustParseAddr("10.0.0.7"), netip.MustParsePrefix("10.0.0.7/24"),
	}
	for _, sample := range samples {
		if reflect.TypeOf(sample) == field.Type() {
			field.Set(reflect.ValueOf(sample))
			return
		}
	}
	if field.Kind() != reflect.String {
		t.Fatalf("no sample of type %s", field.Type())
	}
	field.SetString("sample")
}

// fullSpec returns a document in which every field is set, except for those that would hide others.
func fullSpec(t *testing.T, fields []string) core.Spec {
	t.Helper()
	var spec core.Spec
	for _, path := range fields {
		setSample(t, fieldAt(&spec, path))
	}
	spec.Manager = core.ManagerPacemaker // [pacemaker] is shown only then
	spec.Services[0].Volume.LUN = ""     // it takes precedence over pool and image
	spec.Services[0].Backup.Declined = false
	spec.Services[0].Probes[0].Action = core.ActionWarn
	return spec
}

// changedKeys returns the full keys of the lines that only the document after has.
func changedKeys(before, after string) []string {
	old := keyLines(before)
	var keys []string
	for _, line := range keyLines(after) {
		if !slices.Contains(old, line) {
			key, _, _ := strings.Cut(line, " = ")
			keys = append(keys, key)
		}
	}
	return keys
}

// keyLines returns the settings of a document in the form "table.key = value".
func keyLines(document string) []string {
	var lines []string
	table := ""
	for line := range strings.Lines(document) {
		switch {
		case strings.HasPrefix(line, "["):
			table = strings.Trim(line, "[]\n")
		case !strings.HasPrefix(line, "#") && strings.Contains(line, " = "):
			lines = append(lines, joinPath(table, line))
		}
	}
	return lines
}

func hasReferenceRow(fullKey string) bool {
	for shared, original := range sharedTables {
		if rest, ok := strings.CutPrefix(fullKey, shared+"."); ok {
			fullKey = joinPath(original, rest)
		}
	}
	for _, table := range documentReference() {
		for _, k := range table.keys {
			row := joinPath(table.table, k.key)
			if fullKey == row || (k.field.kind() == kindTable && strings.HasPrefix(fullKey, row+".")) {
				return true
			}
		}
	}
	return false
}
