package features

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/keepone-ha/keepone/"

// source reads comments and constants from the Go files of the product.
type source struct {
	t        *testing.T
	packages map[string][]*ast.File
}

func newSource(t *testing.T) *source { return &source{t, map[string][]*ast.File{}} }

// each calls visit for every node of type N in a package, without its tests.
func each[N ast.Node](s *source, importPath string, visit func(N)) {
	if s.packages[importPath] == nil {
		paths, err := filepath.Glob(filepath.Join("../..", strings.TrimPrefix(importPath, module), "*.go"))
		if err != nil || len(paths) == 0 {
			s.t.Fatalf("no files of %s: %v", importPath, err)
		}
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				s.t.Fatal(err)
			}
			s.packages[importPath] = append(s.packages[importPath], file)
		}
	}
	for _, file := range s.packages[importPath] {
		for node := range ast.Preorder(file) {
			if n, is := node.(N); is {
				visit(n)
			}
		}
	}
}

// fieldComment returns the comment above or after a field of a struct.
func (s *source) fieldComment(of reflect.Type, name string) (comment string) {
	each(s, of.PkgPath(), func(spec *ast.TypeSpec) {
		if fields, is := spec.Type.(*ast.StructType); is && spec.Name.Name == of.Name() {
			for _, f := range fields.Fields.List {
				if len(f.Names) > 0 && f.Names[0].Name == name {
					comment = oneLine(f.Doc.Text() + f.Comment.Text())
				}
			}
		}
	})
	return comment
}

// memberComment returns the Go name and the comment of the api.Field with this JSON name. The field must be
// declared in the package of its type.
func (s *source) memberComment(object reflect.Type, name string) (goName, comment string) {
	for object.Kind() == reflect.Pointer || object.Kind() == reflect.Slice {
		object = object.Elem()
	}
	if object.Kind() != reflect.Struct {
		s.t.Fatalf("the member %q of a feature is not an object", name)
	}
	each(s, object.PkgPath(), func(decl *ast.GenDecl) {
		for _, spec := range decl.Specs {
			if c, is := spec.(*ast.ValueSpec); is && len(c.Values) == 1 && literal(c.Values[0]) == name {
				if _, generic := c.Type.(*ast.IndexExpr); generic {
					doc := c.Doc
					if doc == nil {
						doc = decl.Doc
					}
					goName = c.Names[0].Name
					comment = oneLine(doc.Text())
				}
			}
		}
	})
	if comment == "" {
		s.t.Fatalf("%s has no op.Field %q with a comment", object.PkgPath(), name)
	}
	return goName, comment
}

// constants returns the values of all constants of a string type.
func (s *source) constants(importPath, typeName string) (values []string) {
	each(s, importPath, func(c *ast.ValueSpec) {
		if of, is := c.Type.(*ast.Ident); is && of.Name == typeName && len(c.Values) == 1 {
			values = append(values, literal(c.Values[0]))
		}
	})
	return values
}

// literal returns the value of a string literal, and "" for other expressions.
func literal(e ast.Expr) string {
	if l, is := e.(*ast.BasicLit); is {
		if text, err := strconv.Unquote(l.Value); err == nil {
			return text
		}
	}
	return ""
}

func oneLine(comment string) string {
	return strings.TrimSuffix(strings.Join(strings.Fields(comment), " "), ".")
}
