package shell

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
)

// Hidden replaces the arguments of an operator's command wherever others can read it. Any of them may be a password.
const Hidden = "(hidden)"

// Program returns the program of a command, or "" if it has none. It cuts the first word at a blank or an equals sign, because
// that word is sometimes a whole command line or a variable by mistake.
func Program(argv []string) string {
	if len(argv) == 0 {
		return ""
	}
	if end := strings.IndexFunc(argv[0], func(c rune) bool { return c == '=' || unicode.IsSpace(c) }); end >= 0 {
		return argv[0][:end]
	}
	return argv[0]
}

// HideArguments returns the program of a command, followed by Hidden if the command contains more.
func HideArguments(argv []string) []string {
	program := Program(argv)
	if len(argv) == 0 || slices.Equal(argv, []string{program}) {
		return slices.Clone(argv)
	}
	return []string{program, Hidden}
}

// shortestHidden keeps short words such as "-c" or "ping" in a message.
const shortestHidden = 6

// HideIn returns the output of a command without the arguments that it repeats, as in "unknown option -pSECRET". Of
// a script that is one argument, it also hides the options and assignments.
func HideIn(output string, argv []string) string {
	var secrets []string
	for i, argument := range argv {
		if i == 0 && argument == Program(argv) {
			continue
		}
		secrets = append(secrets, argument)
		for word := range strings.FieldsSeq(argument) {
			secrets = append(secrets, valuesOf(word)...)
		}
	}
	// The longest come first, because one may contain another.
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	var pairs []string
	for _, secret := range secrets {
		if len(secret) >= shortestHidden {
			pairs = append(pairs, secret, Hidden)
		}
	}
	return strings.NewReplacer(pairs...).Replace(output)
}

// valuesOf returns the value in a word such as NAME=VALUE, --name=VALUE or -pVALUE.
func valuesOf(word string) []string {
	const quotes = `'"`
	if _, value, isAssignment := strings.Cut(word, "="); isAssignment {
		return []string{strings.Trim(value, quotes)}
	}
	if len(word) > 2 && word[0] == '-' && word[1] != '-' {
		return []string{strings.Trim(word[2:], quotes)}
	}
	return nil
}
