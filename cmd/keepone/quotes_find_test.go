package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"html"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// quote is a keepone command in a message or a page.
type quote struct {
	line int
	text string // starts with "keepone ", and may continue after the command
	// maybeProse is true if nothing marks the text as code, as in "keepone status shows it".
	maybeProse bool
}

var (
	// codeSpan matches inline code. In Markdown it may continue on the next line.
	codeSpan = regexp.MustCompile("`([^`\n]+(?:\n[^`\n]+)?)`")
	htmlCode = regexp.MustCompile(`<(?:code|kbd|pre)[^>]*>([^<]+)<`)
	manBold  = regexp.MustCompile(`\*\*([^*]+)\*\*`)

	// invocation matches keepone where a shell expects a program.
	invocation = regexp.MustCompile(`(?:^\s*|[|;&(]\s*|\b(?:sudo|watch|ssh(?: -\w)* \S+) +['"]?)(?:/usr/sbin/)?(keepone +)`)
	prompt     = regexp.MustCompile(`^\s*(?:\$|\S+[$#]) `)
	// listedCommand matches a command that a message sets apart: in a numbered step, or after two or more spaces.
	listedCommand = regexp.MustCompile(`(?m)(?:^ +\d+\. |\S  +|^  +)(keepone .*?)(?:  |$)`)

	templateAction = regexp.MustCompile(`\{\{.*?\}\}`)
)

func lineOf(text string, offset int) int { return 1 + strings.Count(text[:offset], "\n") }

// quotesInShell returns each call of keepone in shell code.
func quotesInShell(code string, line int) []quote {
	var quotes []quote
	code = strings.Join(strings.Fields(prompt.ReplaceAllString(code, "")), " ")
	code, _, _ = strings.Cut(code, " # ")
	for _, match := range invocation.FindAllStringSubmatchIndex(code, -1) {
		quotes = append(quotes, quote{line: line, text: code[match[2]:]})
	}
	return quotes
}

// quotesInSpans returns the commands in the first group of each match of span.
func quotesInSpans(text string, span *regexp.Regexp) []quote {
	var quotes []quote
	for _, match := range span.FindAllStringSubmatchIndex(text, -1) {
		code := templateAction.ReplaceAllString(text[match[2]:match[3]], "VALUE")
		quotes = append(quotes, quotesInShell(html.UnescapeString(code), lineOf(text, match[2]))...)
	}
	return quotes
}

// quotesInMarkdown returns the commands in inline code and in code blocks. A block that is not marked as shell code may
// contain output, so only its lines with a prompt are certainly commands.
func quotesInMarkdown(text string) []quote {
	var quotes []quote
	var inBlock, isShell bool
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if language, isFence := strings.CutPrefix(strings.TrimSpace(line), "```"); isFence {
			inBlock = !inBlock
			isShell = slices.Contains([]string{"sh", "shell", "bash"}, language)
			lines[i] = ""
			continue
		}
		if !inBlock {
			continue
		}
		for _, q := range quotesInShell(line, i+1) {
			q.maybeProse = !isShell && !prompt.MatchString(line)
			quotes = append(quotes, q)
		}
	}
	return append(quotes, quotesInSpans(strings.Join(lines, "\n"), codeSpan)...)
}

// quotesInGo returns the commands in the strings of a Go file.
func quotesInGo(source string) ([]quote, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var quotes []quote
	var visit func(ast.Node) bool
	// concatenate returns the value of a sum of strings, with %s for each operand that is not a literal.
	var concatenate func(ast.Expr) string
	concatenate = func(e ast.Expr) string {
		if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
			return concatenate(sum.X) + concatenate(sum.Y)
		}
		if literal, ok := e.(*ast.BasicLit); ok {
			text, _ := strconv.Unquote(literal.Value) // empty for a number
			return text
		}
		ast.Inspect(e, visit)
		return "%s"
	}
	visit = func(node ast.Node) bool {
		sum, isBinary := node.(*ast.BinaryExpr)
		_, isLiteral := node.(*ast.BasicLit)
		isSum := isBinary && sum.Op == token.ADD
		if !isSum && !isLiteral {
			return true
		}
		for _, q := range quotesInMessage(concatenate(node.(ast.Expr))) {
			q.line = files.Position(node.Pos()).Line
			quotes = append(quotes, q)
		}
		return false
	}
	ast.Inspect(file, visit)
	return quotes, nil
}

// quotesInMessage returns the commands in backquotes, those that are set apart, and one with which the message starts.
func quotesInMessage(text string) []quote {
	quotes := slices.Concat(quotesInSpans(text, codeSpan), quotesInSpans(text, listedCommand))
	if firstLine, _, _ := strings.Cut(text, "\n"); strings.HasPrefix(firstLine, "keepone ") {
		quotes = append(quotes, quote{text: firstLine, maybeProse: true})
	}
	return quotes
}
