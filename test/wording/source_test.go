package wording

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const root = "../.."

// storedForms is the one file that may read the reasons of events, because they are a stored format.
const storedForms = "pkg/history/decode.go"

// sourceFile is a Go file of the product.
type sourceFile struct {
	path      string // from the root of the repository
	text      []byte
	syntax    *ast.File
	positions *token.FileSet
}

// productFiles returns the Go files below the folders, without tests and the packages that serve them.
func productFiles(t *testing.T, folders ...string) []sourceFile {
	t.Helper()
	var files []sourceFile
	tree := os.DirFS(root)
	visit := func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (strings.HasSuffix(path, "test") || entry.Name() == "testdata"):
			return fs.SkipDir
		case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file := sourceFile{path: path, positions: token.NewFileSet()}
		if file.text, err = fs.ReadFile(tree, path); err != nil {
			return err
		}
		file.syntax, err = parser.ParseFile(file.positions, path, file.text, parser.SkipObjectResolution)
		files = append(files, file)
		return err
	}
	for _, folder := range folders {
		if err := fs.WalkDir(tree, folder, visit); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// isBelow reports whether the file is one of the paths, or in one of them.
func (f sourceFile) isBelow(paths ...string) bool {
	return slices.ContainsFunc(paths, func(path string) bool { return f.path == path || strings.HasPrefix(f.path, path+"/") })
}

// stringValue returns the value of a string literal, and false for any other node.
func stringValue(node ast.Node) (string, bool) {
	literal, isLiteral := node.(*ast.BasicLit)
	if !isLiteral || literal.Kind != token.STRING {
		return "", false
	}
	value, err := strconv.Unquote(literal.Value)
	return value, err == nil
}

// calledName returns a name such as "strings.Cut", or "" if the call is not of that form.
func calledName(call *ast.CallExpr) string {
	selector, isSelector := call.Fun.(*ast.SelectorExpr)
	if !isSelector {
		return ""
	}
	if owner, isName := selector.X.(*ast.Ident); isName {
		return owner.Name + "." + selector.Sel.Name
	}
	return ""
}
