package features

import (
	"cmp"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/operate/report"
)

const outputsPage = "../../docs/outputs.md"

// marker matches a line that asks for a table, and the table below it.
var marker = regexp.MustCompile(`(?m)^<!--(\S+)-->\n\n(?:(?:\|.*\n)+\n)?`)

// TestOutputsPage: docs/outputs.md has the tables that the code describes. GOLDEN=write writes them.
//
// A line <!--report.Node--> is followed by the table of that type, made of the comments of
// its fields. "Quoted" words become code. A type without such a line is explained where it is first used.
func TestOutputsPage(t *testing.T) {
	text, err := os.ReadFile(outputsPage)
	if err != nil {
		t.Fatal(err)
	}
	d := describer{
		source: newSource(t), page: string(text),
		types: map[string]reflect.Type{}, paths: map[reflect.Type]string{}, inlined: map[reflect.Type]bool{},
	}
	for command, answer := range answers {
		if d.collect(reflect.TypeOf(answer), ""); !d.hasTable(reflect.TypeOf(answer)) {
			t.Errorf("docs/outputs.md needs a line <!--%T--> for %s", answer, command)
		}
	}
	page := marker.ReplaceAllStringFunc(d.page, func(old string) string {
		asked := marker.FindStringSubmatch(old)[1]
		if asked == "metrics" {
			return "<!--metrics-->\n\n" + metricsTable(d.source) + "\n"
		}
		of, known := d.types[asked]
		if !known {
			t.Fatalf("docs/outputs.md asks for %s, which is in no answer", asked)
		}
		return fmt.Sprintf("<!--%s-->\n\n%s\n", asked, d.table(of))
	})
	if page == d.page {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatal("docs/outputs.md is out of date: run GOLDEN=write go test ./cmd/features")
	}
	if err := os.WriteFile(outputsPage, []byte(page), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestCommentsNameEveryValue: the comments, and so the page, have each kind of event and each state.
func TestCommentsNameEveryValue(t *testing.T) {
	s := newSource(t)
	kinds := s.constants(module+"pkg/core", "EventKind")
	if len(kinds) < 24 {
		t.Fatalf("only %d kinds of event found", len(kinds))
	}
	for comment, values := range map[string][]string{
		s.fieldComment(reflect.TypeFor[report.Event](), "Kind"):    kinds,
		s.fieldComment(reflect.TypeFor[report.Service](), "State"): report.ServiceStates,
	} {
		for _, value := range values {
			if !strings.Contains(comment, `"`+value+`"`) {
				t.Errorf("%q is missing in the comment %s", value, comment)
			}
		}
	}
}

// field is a member of a JSON object.
type field struct {
	name    string // with [] if it is a list
	comment string
	object  reflect.Type // nil: it is no object, and no list of objects
}

// describer makes the tables of fields.
type describer struct {
	source  *source
	page    string
	types   map[string]reflect.Type // every object in an answer, by its name in Go
	paths   map[reflect.Type]string // the names of the fields that have it
	inlined map[reflect.Type]bool
}

func (d describer) collect(of reflect.Type, name string) {
	d.types[of.String()] = of
	if names := strings.Split(d.paths[of], ", "); name != "" && !slices.Contains(names, "`"+name+"`") {
		names = append(names, "`"+name+"`")
		slices.Sort(names)
		d.paths[of] = strings.TrimPrefix(strings.Join(names, ", "), ", ")
	}
	for _, f := range d.fields(of) {
		if f.object != nil {
			d.collect(f.object, f.name)
		}
	}
}

func (d describer) hasTable(of reflect.Type) bool {
	return strings.Contains(d.page, "<!--"+of.String()+"-->\n")
}

// fields returns the members of an object, with those that features add.
func (d describer) fields(of reflect.Type) []field {
	var list []field
	for i := range of.NumField() {
		f := of.Field(i)
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); f.IsExported() && name != "-" {
			if name == "" {
				d.source.t.Fatalf("%s.%s has no JSON name", of, f.Name)
			}
			list = append(list, newField(name, f.Type, d.source.fieldComment(of, f.Name)))
		}
	}
	for _, f := range Views {
		added := map[reflect.Type][]report.Member{reflect.TypeFor[report.Status](): f.Fields, reflect.TypeFor[report.Service](): f.ServiceFields, reflect.TypeFor[report.WhatIf](): f.WhatIfFields}
		for _, m := range added[of] {
			name, is := m.Member()
			member := newField(name, is, "")
			member.comment = d.source.memberComment(member.object, name)
			list = append(list, member)
		}
	}
	return list
}

func newField(name string, of reflect.Type, comment string) field {
	for ; of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice; of = of.Elem() {
		if of.Kind() == reflect.Slice {
			name += "[]"
		}
	}
	if _, text := of.MethodByName("MarshalText"); text || of.Kind() != reflect.Struct {
		of = nil
	}
	return field{name, comment, of}
}

// table has one row for each explanation. Fields that need none share the first row.
func (d describer) table(of reflect.Type) string {
	meanings, names := []string{""}, map[string][]string{}
	for _, f := range d.fields(of) {
		if f.name == "schema" { // the page explains it once
			continue
		}
		meaning := capitalize(code(f.comment))
		if inner := d.inline(f); inner != "" {
			meaning = strings.TrimPrefix(meaning+". "+capitalize(inner), ". ")
		}
		if !slices.Contains(meanings, meaning) {
			meanings = append(meanings, meaning)
		}
		names[meaning] = append(names[meaning], "`"+f.name+"`")
	}
	table := row(cmp.Or(d.paths[of], "field"), "") + "|---|---|\n"
	for _, meaning := range meanings {
		if len(names[meaning]) > 0 {
			table += row(strings.Join(names[meaning], ", "), meaning)
		}
	}
	return table
}

// inline lists the members of an object that has no table.
func (d describer) inline(f field) string {
	if f.object == nil || d.hasTable(f.object) {
		return ""
	}
	if d.inlined[f.object] {
		return "see `" + f.name + "` above"
	}
	d.inlined[f.object] = true
	var parts []string
	for _, inner := range d.fields(f.object) {
		part := "`" + inner.name + "`"
		if about := strings.Trim(code(inner.comment)+"; "+d.inline(inner), "; "); about != "" {
			part += " (" + about + ")"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

func metricsTable(s *source) string {
	all := s.ownMetrics()
	for _, f := range Views {
		all = append(all, f.Metrics...)
	}
	table := row("metric", "") + "|---|---|\n"
	for _, m := range all {
		name := "keepone_" + m.Name
		if len(m.Labels) > 0 {
			name += "{" + strings.Join(m.Labels, ",") + "}"
		}
		table += row("`"+name+"`", strings.TrimSuffix(m.Help, "."))
	}
	return table
}

func row(name, meaning string) string {
	return strings.TrimSpace("| "+name+" | "+meaning) + " |\n"
}

func code(comment string) string { return strings.ReplaceAll(comment, `"`, "`") }

// keepsCase matches the words that are in lower case at the start of a sentence too.
var keepsCase = regexp.MustCompile(`^(keepone|true|false|null|$)`)

func capitalize(text string) string {
	if keepsCase.MatchString(text) {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
