package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strings"
)

// operation is what a sampled mutant does to its condition.
type operation string

const (
	negate operation = "negate"
	drop   operation = "drop"
)

// condition is a boolean expression in a function.
type condition struct {
	file     string // from the module's root
	function string
	text     string // on one line
	from, to int    // offsets in the file
	// line and column are those of the operator, if there is one, because a && b and a begin at the same place.
	line, column int
	dropped      bool // the value that has the effect of removing the condition
}

// change is a sampled mutant.
type change struct {
	condition
	operation operation
}

// id returns the name by which the mutant can be replayed.
func (c change) id() string {
	return fmt.Sprintf("%s:%d:%d:%s", c.file, c.line, c.column, c.operation)
}

func (c change) String() string {
	if c.operation == negate {
		return fmt.Sprintf("in %s, `%s` is negated", c.function, c.text)
	}
	return fmt.Sprintf("in %s, `%s` is always %t", c.function, c.text, c.dropped)
}

// findConditions returns the conditions of a file: those of if statements and of switches without a tag,
// each operand of && and ||, and the comparisons that a function returns. The conditions of loops as
// a whole are left out, because any test notices a loop that never stops or never runs.
func findConditions(file, text string) ([]condition, error) {
	s, err := parseSource(file, text)
	if err != nil {
		return nil, err
	}
	var found []condition
	for _, declaration := range s.file.Decls {
		function := "a package variable"
		if f, ok := declaration.(*ast.FuncDecl); ok {
			function = s.key(f)
		}
		add := func(e ast.Expr, dropped bool) {
			e = ast.Unparen(e)
			place := e.Pos()
			if binary, ok := e.(*ast.BinaryExpr); ok {
				place = binary.OpPos
			}
			position := s.set.PositionFor(place, false)
			found = append(found, condition{
				file: file, function: function, text: strings.Join(strings.Fields(s.of(e)), " "),
				from: s.at(e.Pos()), to: s.at(e.End()), line: position.Line, column: position.Column, dropped: dropped,
			})
		}
		ast.Inspect(declaration, func(node ast.Node) bool { return visitConditions(node, add) })
	}
	return found, nil
}

// visitConditions calls add for the conditions directly below a node. It returns false if the node's
// children can't be changed.
func visitConditions(node ast.Node, add func(e ast.Expr, dropped bool)) bool {
	switch node := node.(type) {
	case *ast.GenDecl:
		return node.Tok != token.CONST
	case *ast.IfStmt:
		add(node.Cond, false)
	case *ast.SwitchStmt:
		if node.Tag != nil {
			break
		}
		for _, clause := range node.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				add(e, false)
			}
		}
	case *ast.ReturnStmt:
		for _, e := range node.Results {
			if slices.Contains(comparisons, operatorOf(e)) {
				add(e, true)
			}
		}
	case *ast.BinaryExpr:
		if node.Op != token.LAND && node.Op != token.LOR {
			break
		}
		for _, operand := range []ast.Expr{node.X, node.Y} {
			if operatorOf(operand) != node.Op { // a && b && c has three operands
				add(operand, node.Op == token.LAND)
			}
		}
	}
	return true
}

var comparisons = []token.Token{token.EQL, token.NEQ, token.LSS, token.LEQ, token.GTR, token.GEQ}

// operatorOf returns the operator of a binary expression, and token.ILLEGAL for any other.
func operatorOf(e ast.Expr) token.Token {
	if binary, ok := ast.Unparen(e).(*ast.BinaryExpr); ok {
		return binary.Op
	}
	return token.ILLEGAL
}

// instrument returns the text of a file in which each condition that a mutant changes is the argument
// of a switch. The number of a mutant is its index plus one. Unlike a copy of the function without the
// condition, this always compiles: no variable or import becomes unused.
func instrument(file, text string, changes []change) string {
	type insertion struct {
		at    int
		order int // at one offset, the outer condition opens first
		text  string
	}
	var insertions []insertion
	for i, c := range changes {
		if c.file != file {
			continue
		}
		call := fmt.Sprintf("mutantNegate(%d, ", i+1)
		if c.operation == drop {
			call = fmt.Sprintf("mutantReplace(%d, %t, ", i+1, c.dropped)
		}
		insertions = append(insertions, insertion{at: c.from, order: -c.to, text: call}, insertion{at: c.to, text: ")"})
	}
	slices.SortStableFunc(insertions, func(a, b insertion) int { return cmp.Or(a.at-b.at, a.order-b.order) })
	var out strings.Builder
	copied := 0
	for _, in := range insertions {
		out.WriteString(text[copied:in.at] + in.text)
		copied = in.at
	}
	return out.String() + text[copied:]
}

// effectSuffix follows the path of a test binary in the name of an empty file, and the number of a
// mutant follows it. The file exists if that mutant would have changed a value in the binary's tests.
const effectSuffix = ".affected-by-"

// switches returns the file that an instrumented package needs, for a sample of the given size.
func switches(packageName string, size int) string {
	return fmt.Sprintf(`package %s

import (
	"os"
	"strconv"
	"sync/atomic"
)

var (
	mutantOn, _ = strconv.Atoi(os.Getenv(%q))
	mutantNoted [%d]atomic.Bool
)

func mutantNegate(number int, value bool) bool { return mutantReplace(number, !value, value) }

func mutantReplace(number int, replacement, value bool) bool {
	if number == mutantOn {
		return replacement
	}
	if mutantOn == 0 && replacement != value && !mutantNoted[number].Swap(true) {
		program, _ := os.Executable()
		_ = os.WriteFile(program+%q+strconv.Itoa(number), nil, 0o600)
	}
	return value
}
`, packageName, switchVar, size+1, effectSuffix)
}
