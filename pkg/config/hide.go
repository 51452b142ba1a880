package config

import (
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
)

const hiddenPassword = SealedPrefix + "hidden"

// commandKey is the key of a program with its arguments.
const commandKey = "command"

// HidePasswords returns the document for those who may read it but not change it. It has no passwords, and neither
// comments nor arguments of commands, because those may contain one.
func HidePasswords(text string) (string, error) {
	r := newDocumentReader("cluster document", withoutComments(text))
	if err := r.problems.err(); err != nil {
		return "", err
	}
	return rewrite(r.text, r.root.arguments(r.root.secrets(nil, "")), func(s secret) (string, error) {
		switch {
		case s.key == commandKey:
			return shell.Hidden, nil
		case isScriptOption(s.key) && !isSecretOption(s.key, s.text):
			return hideScriptArguments(s.text), nil
		case s.inAddress():
			return core.HiddenPassword, nil
		}
		return hiddenPassword, nil
	})
}

// HasHiddenPasswords reports whether a document lacks values that HidePasswords has replaced.
func HasHiddenPasswords(text string) bool {
	r := newDocumentReader("cluster document", text)
	return slices.ContainsFunc(r.root.arguments(r.root.secrets(nil, "")), func(s secret) bool {
		switch {
		case strings.HasSuffix(s.text, shell.Hidden) && (s.key == commandKey || isScriptOption(s.key)):
			return true
		case s.inAddress() && s.password() == core.HiddenPassword:
			return true
		}
		return s.password() == hiddenPassword
	})
}

// isScriptOption reports whether an option of a fence agent is a command line, such as password_script.
func isScriptOption(key string) bool { return strings.HasSuffix(core.OptionName(key), "_script") }

func hideScriptArguments(line string) string {
	return strings.Join(shell.HideArguments([]string{line}), " ")
}

// arguments adds the words of each command in t to found, except for those that are only the name of a program.
func (t *table) arguments(found []secret) []secret {
	for _, key := range t.keys {
		entry := t.entries[key]
		isString := entry.value != nil && entry.value.kind == unstable.String
		if isString && isScriptOption(key) && !isSecretOption(key, entry.value.text) {
			found = append(found, secret{entry.value, key})
		}
		if key != commandKey {
			found = entry.arguments(found)
			continue
		}
		for i, word := range entry.elements {
			if word.value == nil || word.value.kind != unstable.String {
				continue
			}
			if i > 0 || !isProgram(word.value.text) {
				found = append(found, secret{word.value, key})
			}
		}
	}
	for _, element := range t.elements {
		found = element.arguments(found)
	}
	return found
}

// isProgram reports whether the first word of a command contains nothing but the program.
func isProgram(word string) bool { return shell.Program([]string{word}) == word }

// withoutComments returns a document without its comments, and without the lines that contain only one. The result is
// incomplete if text is not TOML.
func withoutComments(text string) string {
	text = strings.TrimLeft(string(parsable(text)), " ")
	parser := unstable.Parser{KeepComments: true}
	parser.Reset([]byte(text))
	var comments []unstable.Range
	for parser.NextExpression() {
		for node := parser.Expression(); node != nil; node = node.Next() { // a comment at the end of a line is a sibling
			comments = appendComments(comments, node)
		}
	}
	slices.SortFunc(comments, func(a, b unstable.Range) int { return int(a.Offset) - int(b.Offset) })
	var out strings.Builder
	done := 0
	for _, comment := range comments {
		start := len(strings.TrimRight(text[:comment.Offset], " \t"))
		out.WriteString(text[done:start])
		done = int(comment.Offset + comment.Length)
		isWholeLine := start == 0 || text[start-1] == '\n'
		if rest, _, hasNextLine := strings.Cut(text[done:], "\n"); isWholeLine && hasNextLine {
			done += len(rest) + len("\n")
		}
	}
	out.WriteString(text[done:])
	return out.String()
}

func appendComments(comments []unstable.Range, node *unstable.Node) []unstable.Range {
	if node.Kind == unstable.Comment {
		comments = append(comments, node.Raw)
	}
	for children := node.Children(); children.Next(); {
		comments = appendComments(comments, children.Node())
	}
	return comments
}
