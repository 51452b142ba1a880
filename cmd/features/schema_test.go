package features

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

const schemaFile = "../../docs/schema.json"

// sameOutput maps a command to the entry of outputs whose format it shares.
var sameOutput = map[string]string{"fence show": "fence list", "roll": "roll status", "roll resume": "roll status", "roll stop": "roll status"}

// partsOfStatus maps a command to the only field of the status that it prints, besides "schema".
var partsOfStatus = map[string]string{"node list": "nodes", "service list": "services"}

// schema is the part of JSON Schema that docs/schema.json uses.
type schema struct {
	Dialect     string             `json:"$schema,omitempty"`
	Title       string             `json:"title,omitempty"`
	Description string             `json:"description,omitempty"`
	Ref         string             `json:"$ref,omitempty"`
	Type        any                `json:"type,omitempty"` // a name, or a list of names
	Const       any                `json:"const,omitempty"`
	Items       *schema            `json:"items,omitempty"`
	Properties  map[string]*schema `json:"properties,omitempty"`
	Values      *schema            `json:"additionalProperties,omitempty"`
	Required    []string           `json:"required,omitempty"`
	Definitions map[string]*schema `json:"$defs,omitempty"`
}

// TestSchemaFile checks that docs/schema.json describes the JSON output of the commands. GOLDEN=write updates it. The
// descriptions are the comments of the fields, in which "quoted" words become code.
func TestSchemaFile(t *testing.T) {
	source := newSource(t)
	definitions := map[string]*schema{}
	for command, output := range outputs {
		definitions[definitionName(command)] = source.schemaOf(reflect.TypeOf(output))
	}
	for command, other := range sameOutput {
		definitions[definitionName(command)] = &schema{Ref: "#/$defs/" + definitionName(other)}
	}
	for command, field := range partsOfStatus {
		definitions[definitionName(command)] = &schema{
			Type:       "object",
			Properties: map[string]*schema{"schema": {Ref: "#/$defs/status/properties/schema"}, field: {Ref: "#/$defs/status/properties/" + field}},
			Required:   []string{"schema", field},
		}
	}

	var want bytes.Buffer
	encoder := json.NewEncoder(&want)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	err := encoder.Encode(schema{
		Dialect:     "https://json-schema.org/draft/2020-12/schema",
		Title:       "JSON output of keepone",
		Description: "$defs contains one schema for each command that accepts `-o json`. commands.md explains the conventions. This file is generated.",
		Definitions: definitions,
	})
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("GOLDEN") == "write" && !t.Failed() {
		if err := os.WriteFile(schemaFile, want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(schemaFile); err != nil || !bytes.Equal(got, want.Bytes()) {
		t.Errorf("docs/schema.json is out of date: run `make golden` (read error: %v)", err)
	}
}

// TestCommentsNameEveryValue: the comments, and so the schema, list each kind of event and each state.
func TestCommentsNameEveryValue(t *testing.T) {
	s := newSource(t)
	kinds := s.constants(module+"pkg/core", "EventKind")
	if len(kinds) < 24 {
		t.Fatalf("only %d kinds of event found", len(kinds))
	}
	for comment, values := range map[string][]string{
		s.fieldComment(reflect.TypeFor[report.Event](), "Kind"):    kinds,
		s.fieldComment(reflect.TypeFor[status.Service](), "State"): status.ServiceStates,
	} {
		for _, value := range values {
			if !strings.Contains(comment, `"`+value+`"`) {
				t.Errorf("%q is missing in the comment %s", value, comment)
			}
		}
	}
}

func TestDescription(t *testing.T) {
	for _, row := range []struct{ goName, comment, want, goWord string }{
		{"PowerOf", "PowerOf has the batteries", "The batteries", ""},
		{"Wait", "Wait reports whether keepone is working on it", "Whether keepone is working on it", ""},
		{"Name", `in OpenNebula, such as "kvm1", cut to 2 KiB`, "In OpenNebula, such as `kvm1`, cut to 2 KiB", ""},
		{"Own", "keepone took it", "keepone took it", ""},
		{"Kind", "see [the list](page.md#reasons)", "See the list in page.md#reasons", ""},
		{"Down", "0 unless LostHosts is set", "0 unless LostHosts is set", "LostHosts"},
	} {
		got := description(row.goName, row.comment)
		if got != row.want || goWordIn(got) != row.goWord {
			t.Errorf("%q: got %q with the Go name %q", row.comment, got, goWordIn(got))
		}
	}
}

// definitionName returns the key of a command in $defs: "history --summary" becomes "history-summary".
func definitionName(command string) string {
	return strings.ReplaceAll(strings.ReplaceAll(command, "--", ""), " ", "-")
}

// schemaOf returns the schema of a Go type as encoding/json writes it.
func (s *source) schemaOf(of reflect.Type) *schema {
	if _, isText := of.MethodByName("MarshalText"); isText {
		return &schema{Type: "string"}
	}
	switch of.Kind() {
	case reflect.Pointer:
		return s.schemaOf(of.Elem())
	case reflect.Slice:
		return &schema{Type: "array", Items: s.schemaOf(of.Elem())}
	case reflect.Map:
		return &schema{Type: "object", Values: s.schemaOf(of.Elem())}
	case reflect.Struct:
		return s.objectSchema(of)
	case reflect.String:
		return &schema{Type: "string"}
	case reflect.Bool:
		return &schema{Type: "boolean"}
	case reflect.Float32, reflect.Float64:
		return &schema{Type: "number"}
	default:
		if zero := reflect.Zero(of); !zero.CanInt() && !zero.CanUint() {
			s.t.Fatalf("%s has no JSON type", of)
		}
		return &schema{Type: "integer"}
	}
}

// objectSchema returns the schema of a struct, including the fields that features add to it.
func (s *source) objectSchema(of reflect.Type) *schema {
	object := &schema{Type: "object", Properties: map[string]*schema{}}
	for field := range of.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous && name == "" { // JSON has its fields in its place
			embedded := s.objectSchema(field.Type)
			maps.Copy(object.Properties, embedded.Properties)
			object.Required = append(object.Required, embedded.Required...)
			continue
		}
		if !field.IsExported() || name == "-" {
			continue
		}
		if name == "" {
			s.t.Fatalf("%s.%s has no JSON name", of, field.Name)
		}
		property := s.schemaOf(field.Type)
		property.Description = description(field.Name, s.fieldComment(of, field.Name))
		if name == "schema" {
			property.Description = "The version of the format"
			property.Const = status.Schema
		}
		if !strings.Contains(options, "omit") {
			object.Required = append(object.Required, name)
			if field.Type.Kind() == reflect.Pointer {
				property.Type = []any{property.Type, "null"}
			}
		}
		object.Properties[name] = property
	}
	for _, member := range featureMembers(of) {
		name, memberType := member.Member()
		property := s.schemaOf(memberType)
		property.Description = description(s.memberComment(memberType, name))
		object.Properties[name] = property
	}
	for name, property := range object.Properties {
		if word := goWordIn(property.Description); word != "" {
			s.t.Errorf("the comment of %q in %s is shown to users, and must not mention the Go name %s", name, of, word)
		}
	}
	return object
}

// featureMembers returns the optional fields that the features add to a type.
func featureMembers(of reflect.Type) []status.Member {
	var members []status.Member
	for _, feature := range Views {
		switch of {
		case reflect.TypeFor[status.Status]():
			members = append(members, feature.Fields...)
		case reflect.TypeFor[status.Service]():
			members = append(members, feature.ServiceFields...)
		case reflect.TypeFor[report.WhatIf]():
			members = append(members, feature.WhatIfFields...)
		}
	}
	return members
}

var (
	// docCommentVerb matches the verb after the Go name at the start of a doc comment.
	docCommentVerb = regexp.MustCompile(`^(?:is|are|has|holds|lists|contains|describes|reports|says) `)
	markdownLink   = regexp.MustCompile(`\[([^]]+)\]\(([^)]+)\)`)
	// keepsCase matches the words that are in lower case at the start of a sentence too.
	keepsCase = regexp.MustCompile(`^(keepone|true|false|null|$)`)

	camelCase = regexp.MustCompile(`\b[A-Z][a-z]+[A-Z]\w*`)
	// camelCaseWords are not Go names.
	camelCaseWords = []string{"OpenNebula", "KiB", "MiB", "GiB", "TiB"}
)

// description turns the comment of a Go field or constant into a description for users.
func description(goName, comment string) string {
	if rest, found := strings.CutPrefix(comment, goName+" "); found && docCommentVerb.MatchString(rest) {
		comment = docCommentVerb.ReplaceAllString(rest, "")
	}
	comment = markdownLink.ReplaceAllString(comment, "$1 in $2")
	comment = strings.ReplaceAll(comment, `"`, "`")
	if keepsCase.MatchString(comment) {
		return comment
	}
	return strings.ToUpper(comment[:1]) + comment[1:]
}

// goWordIn returns the first word that looks like a Go name, or "".
func goWordIn(text string) string {
	for _, word := range camelCase.FindAllString(text, -1) {
		if !slices.Contains(camelCaseWords, word) {
			return word
		}
	}
	return ""
}
