package format1

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const root = "../../../../"

// sources returns the Go files of the product, without tests, by their paths.
var sources = sync.OnceValues(func() (map[string]*ast.File, error) {
	files := map[string]*ast.File{}
	for _, dir := range []string{"pkg", "cmd", "fencing", "resource-agents"} {
		err := filepath.WalkDir(root+dir, func(path string, _ fs.DirEntry, err error) error {
			if err == nil && strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				files[strings.TrimPrefix(path, root)], err = parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
})

// inspect visits each node of the product's source.
func inspect(t *testing.T, visit func(path, pkg string, n ast.Node)) {
	t.Helper()
	files, err := sources()
	if err != nil {
		t.Fatal(err)
	}
	for path, file := range files {
		for n := range ast.Preorder(file) {
			visit(path, file.Name.Name, n)
		}
	}
}

// tagName returns the name that a json tag gives the field, or "".
func tagName(f *ast.Field) string {
	if f.Tag == nil {
		return ""
	}
	name, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
	return name
}

// TestNoRenamingTags: a field has one name. Outside of core, tags in lower case are left alone: they
// are the names of public JSON, and of other programs.
func TestNoRenamingTags(t *testing.T) {
	const record = "pkg/node/release/record.go" // docs/dev/formats.md says why it keeps its tags
	inRecord := 0
	inspect(t, func(path, pkg string, n ast.Node) {
		f, ok := n.(*ast.Field)
		if !ok || len(f.Names) == 0 {
			return
		}
		switch name := tagName(f); {
		case name == "" || name == "-" || name == f.Names[0].Name || pkg != "core" && !token.IsExported(name):
		case path == record:
			inRecord++
		default:
			t.Errorf("%s: a tag renames %s to %q: remove it. If a release has that name, add it to names.go", path, f.Names[0], name)
		}
	})
	if inRecord != 7 {
		t.Errorf("%s has %d renaming tags, expected the 7 of the first release", record, inRecord)
	}
}

// TestHandlersTranslate: a handler that decoded its request by encoding/json would miss the renamed
// fields. Handlers are recognised by a parameter "body" of type json.RawMessage.
func TestHandlersTranslate(t *testing.T) {
	isBody := func(f *ast.Field) bool {
		return types.ExprString(f.Type) == "json.RawMessage" && len(f.Names) == 1 && f.Names[0].Name == "body"
	}
	inspect(t, func(path, _ string, n ast.Node) {
		var signature *ast.FuncType
		switch f := n.(type) {
		case *ast.FuncDecl:
			signature = f.Type
		case *ast.FuncLit:
			signature = f.Type
		}
		if signature == nil || !slices.ContainsFunc(signature.Params.List, isBody) {
			return
		}
		for below := range ast.Preorder(n) {
			if call, ok := below.(*ast.CallExpr); ok && strings.HasPrefix(types.ExprString(call), "json.Unmarshal(body,") {
				t.Errorf("%s: %s: use format1.Unmarshal", path, types.ExprString(call))
			}
		}
	})
}

// TestTableFits: each line of the table is for a field that exists. After a type or field was
// renamed, its line would be ignored, and released versions would not understand this one.
func TestTableFits(t *testing.T) {
	exists := map[string]bool{}
	inspect(t, func(_, pkg string, n ast.Node) {
		spec, ok := n.(*ast.TypeSpec)
		if !ok {
			return
		}
		typ := spec.Name.Name
		if pkg == "core" {
			typ = "core." + typ
		}
		if s, ok := spec.Type.(*ast.StructType); ok {
			for _, f := range s.Fields.List {
				for _, name := range f.Names {
					if tagName(f) == "" {
						exists[typ+"."+name.Name] = true
					}
				}
			}
		}
	})
	for typ, renamed := range fields {
		for name := range renamed {
			if !exists[typ+"."+name] {
				t.Errorf("names.go has %s.%s, which does not exist or has a name in its tag", typ, name)
			}
		}
	}
}

// TestPageNamesExist: each `package.Name` in docs/dev/formats.md is declared in that package.
func TestPageNamesExist(t *testing.T) {
	exists := map[string]bool{}
	inspect(t, func(_, pkg string, n ast.Node) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			exists[pkg+"."+n.Name.Name] = true
		case *ast.TypeSpec:
			exists[pkg+"."+n.Name.Name] = true
		case *ast.ValueSpec:
			exists[pkg+"."+n.Names[0].Name] = true
		}
	})
	page, err := os.ReadFile(root + "docs/dev/formats.md")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile("`([a-z][a-z0-9]*)((?:\\.[A-Za-z]+)+)`").FindAllStringSubmatch(string(page), -1)
	for _, m := range found {
		isFile := slices.Contains([]string{".json", ".conf", ".crt", ".sh", ".go"}, m[2])
		if isFile || m[1] == "keepone" { // keepone.NAME is a key of an image's metadata
			continue
		}
		for name := range strings.SplitSeq(m[2][1:], ".") { // a method comes after its type
			if !exists[m[1]+"."+name] {
				t.Errorf("docs/dev/formats.md names %s, which does not exist", m[0])
			}
		}
	}
	if len(found) < 30 {
		t.Errorf("only %d names were found", len(found))
	}
}
