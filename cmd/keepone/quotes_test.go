package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keepone-ha/keepone/pkg/admin/console"
)

// The kinds of text that quote commands.
const (
	inExample  = "Example field"
	inGo       = "Go string"
	inTemplate = "HTML template"
	inRule     = "alert rule"
	inManPage  = "man page"
	inMarkdown = "Markdown page"
	inOther    = "script, unit or example file"
)

// minQuotes is well below the number of quotes of each kind. If fewer are found, the search is broken.
var minQuotes = map[string]int{inExample: 100, inGo: 200, inTemplate: 1, inRule: 5, inManPage: 5, inMarkdown: 200, inOther: 1}

// TestQuotedCommands checks each keepone command in a message, a help text or a page against the command tree.
func TestQuotedCommands(t *testing.T) {
	root := completeTree()
	files := readSources(t)
	var goSource strings.Builder
	for name, text := range files {
		if path.Ext(name) == ".go" {
			goSource.WriteString(text)
		}
	}
	counts := map[string]int{}
	check := func(kind, where string, quotes []quote) {
		for _, q := range quotes {
			if isNoCommand(root, q, kind, goSource.String()) {
				continue
			}
			if !q.maybeProse {
				counts[kind]++
			}
			if err := checkQuote(root, q); err != nil {
				t.Errorf("%s:%d: %q: %v", where, q.line, q.text, err)
			}
		}
	}
	walkCommands(root, func(cmd *cobra.Command) {
		for i, line := range strings.Split(cmd.Example, "\n") {
			check(inExample, "the example of "+cmd.CommandPath(), quotesInShell(line, i+1))
		}
	})
	for _, name := range slices.Sorted(maps.Keys(files)) {
		kind, quotes, err := quotesInFile(name, files[name])
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		check(kind, name, quotes)
	}
	for kind, want := range minQuotes {
		if counts[kind] < want {
			t.Errorf("%s: only %d commands found, want at least %d", kind, counts[kind], want)
		}
	}
}

// formatLabels look like commands, but start strings in key derivations, certificates and the header of a LUN.
var formatLabels = []string{"keepone web 1", "keepone web page", "keepone host heartbeat 1", "keepone lun 1"}

// isNoCommand reports whether q is the label of a format, or a page's quote of a message such as "keepone could not…".
func isNoCommand(root *cobra.Command, q quote, kind, goSource string) bool {
	if slices.ContainsFunc(formatLabels, func(label string) bool { return strings.HasPrefix(q.text, label) }) {
		return true
	}
	words := strings.Fields(q.text)
	if kind != inMarkdown || len(words) < 3 || subcommand(root, words[1]) != nil {
		return false
	}
	return strings.Contains(goSource, strings.Join(words[:3], " "))
}

func TestCheckOfQuotes(t *testing.T) {
	root := completeTree()
	for _, row := range []struct {
		file, text string
		wrong      int
	}{
		{"a.md", "keepone starts the service. `keepone-lab up`, `keepone status -w` and `keepone history -n20`", 0},
		{"a.md", "`keepone service start|stop SERVICE`, `keepone drain --guests --yes n1`, `keepone volume …`", 0},
		{"a.md", "`keepone service rehearse one -- onedb --force`, `keepone status -o json | jq -r .leader`", 0},
		{"a.md", "```\nkeepone starts the service\nkeepone status shows it\n```", 0},
		{"a.md", "`keepone nonsense` and `keepone config\nnonsense`", 2},
		{"a.md", "`keepone service start|halt one`, `keepone status --json`, `keepone status -x`", 3},
		{"a.md", "`keepone what-if n1`, `keepone volume snapshot delete one monday`", 2},
		{"a.md", "```sh\nsudo keepone halt # why\ntrue && keepone drain n1 --vms\n```\n```console\nroot@n1:~# keepone halt\n```", 3},
		{"a.md", "```\nkeepone status --json\n```", 1},
		{"a.go", "package a\nvar s = \"keepone stops %s: `keepone fence confirm %[1]s`, `keepone %s`\"", 0},
		{"a.go", "package a\nvar s = \"`keepone drain \" + f(\"`keepone halt`\") + \" --vms`\"", 2},
		{"a.go", "package a\nvar s = `Next:\n  1. keepone node join NODE    on a member`", 1},
		{"a.html", "<code>keepone drain {{.Node | html}} --vms</code>", 1},
		{"a.yml", "description: \"Run `keepone fence test {{ $labels.node }}`\"", 1},
		{"packaging/man/a.8.md", "**keepone host delete** *HOST*", 1},
	} {
		_, quotes, err := quotesInFile(row.file, row.text)
		if err != nil {
			t.Fatal(err)
		}
		wrong := slices.DeleteFunc(quotes, func(q quote) bool { return checkQuote(root, q) == nil })
		if len(wrong) != row.wrong {
			t.Errorf("%q: want %d wrong commands, got %v", row.text, row.wrong, wrong)
		}
	}
}

// completeTree returns the command tree with the commands and flags that cobra adds at run time.
func completeTree() *cobra.Command {
	root := rootCommand(&console.Console{})
	addBuiltinCommands(root)
	root.InitDefaultVersionFlag()
	walkCommands(root, (*cobra.Command).InitDefaultHelpFlag)
	return root
}

// readSources returns the sources and pages of the product, by path. Tests use wrong commands on purpose, and the CHANGELOG
// describes earlier versions.
func readSources(t *testing.T) map[string]string {
	repository := os.DirFS("../..")
	names := []string{"README.md", "CONTRIBUTING.md", "SECURITY.md"}
	extensions := []string{".go", ".md", ".html", ".yml", ".sh", ".service", ".toml"}
	for _, dir := range []string{"cmd", "docs", "fencing", "packaging", "pkg", "resource-agents"} {
		err := fs.WalkDir(repository, dir, func(name string, _ fs.DirEntry, err error) error {
			if path.Base(name) == "testdata" {
				return fs.SkipDir
			}
			if slices.Contains(extensions, path.Ext(name)) && !strings.HasSuffix(name, "_test.go") {
				names = append(names, name)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	files := map[string]string{}
	for _, name := range names {
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			t.Fatal(err)
		}
		files[name] = string(text)
	}
	return files
}

func quotesInFile(name, text string) (kind string, quotes []quote, err error) {
	switch extension := path.Ext(name); {
	case extension == ".go":
		quotes, err = quotesInGo(text)
		return inGo, quotes, err
	case extension == ".html":
		return inTemplate, slices.Concat(quotesInSpans(text, htmlCode), quotesInSpans(text, codeSpan)), nil
	case extension == ".yml":
		return inRule, quotesInSpans(text, codeSpan), nil
	case extension == ".md" && path.Dir(name) == "packaging/man":
		return inManPage, slices.Concat(quotesInMarkdown(text), quotesInSpans(text, manBold)), nil
	case extension == ".md":
		return inMarkdown, quotesInMarkdown(text), nil
	}
	return inOther, quotesInSpans(text, codeSpan), nil
}

var (
	// shellWord matches a word of a command line, with its quoted parts.
	shellWord = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\$\([^)]*\)|\S)+`)
	// endOfCommand matches the first word that does not belong to keepone's arguments and flags.
	endOfCommand = regexp.MustCompile(`^(?:--$|\\?\||&&|\d?>|<$|<<|\\$)`)
	ellipsis     = regexp.MustCompile(`^(?:…|\.\.\.)$`)
	// anyWords matches a placeholder that may stand for a subcommand.
	anyWords = regexp.MustCompile(`%|…|\.\.\.|^\$|^COMMAND$|^VALUE$`)
)

// commandWords returns the words between "keepone" and the end of the command, without the brackets of optional parts.
func commandWords(text string) []string {
	var words []string
	for _, word := range shellWord.FindAllString(text, -1)[1:] {
		word = strings.Trim(word, "[]")
		if endOfCommand.MatchString(word) {
			break
		}
		trimmed := strings.TrimRight(word, `,;)'"`)
		words = append(words, trimmed)
		endsClause := strings.HasSuffix(word, ";") || strings.HasSuffix(word, ",")
		closesOuterQuote := trimmed != word && !strings.ContainsAny(trimmed, `('"`)
		if endsClause || closesOuterQuote {
			break
		}
	}
	return words
}

// checkQuote returns an error if a quote names a subcommand or flag that does not exist, or has too many arguments. It may
// lack arguments, because a text often mentions a command only by name.
func checkQuote(root *cobra.Command, q quote) error {
	words := commandWords(q.text)
	if q.maybeProse && (len(words) == 0 || subcommand(root, words[0]) == nil) {
		return nil
	}
	return checkWords(root, words, q.maybeProse)
}

func checkWords(cmd *cobra.Command, words []string, maybeProse bool) error {
	var args []string
	for i := 0; i < len(words); i++ {
		word := words[i]
		if strings.HasPrefix(word, "-") && word != "-" {
			takesNext, err := checkFlag(cmd, word)
			if err != nil {
				return err
			}
			if takesNext {
				i++
			}
			continue
		}
		if len(args) == 0 && cmd.HasSubCommands() && !anyWords.MatchString(word) {
			alternatives := strings.FieldsFunc(word, func(r rune) bool { return r == '|' || r == '\\' })
			isArgument := len(argumentsOf(cmd)) > 0 && subcommand(cmd, alternatives[0]) == nil
			if !isArgument {
				return checkSubcommands(cmd, alternatives, words[i+1:], maybeProse)
			}
		}
		if anyWords.MatchString(word) && len(argumentsOf(cmd)) == 0 && cmd.HasSubCommands() {
			return nil // the subcommand is unknown, and so are its flags
		}
		args = append(args, word)
	}
	args = slices.DeleteFunc(args, ellipsis.MatchString)
	isVariadic := strings.Contains(cmd.Use, "...")
	if expected := len(argumentsOf(cmd)); len(args) > expected && !isVariadic && !maybeProse {
		return fmt.Errorf("`%s` does not take the argument %q", cmd.CommandPath(), args[expected])
	}
	return nil
}

func checkSubcommands(cmd *cobra.Command, names, rest []string, maybeProse bool) error {
	for _, name := range names {
		sub := subcommand(cmd, name)
		if sub == nil {
			return fmt.Errorf("`%s` has no subcommand %q", cmd.CommandPath(), name)
		}
		if err := checkWords(sub, rest, maybeProse); err != nil {
			return err
		}
	}
	return nil
}

// checkFlag returns an error if cmd lacks the flag in word, and reports whether the next word is the flag's value.
func checkFlag(cmd *cobra.Command, word string) (takesNext bool, err error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.AddFlagSet(cmd.LocalFlags())
	flags.AddFlagSet(cmd.InheritedFlags())
	var flag *pflag.Flag
	var hasValue bool
	if name, isLong := strings.CutPrefix(word, "--"); isLong {
		if strings.HasPrefix(name, "%") {
			return true, nil
		}
		name, _, hasValue = strings.Cut(name, "=")
		name, _, _ = strings.Cut(name, "%")
		flag = flags.Lookup(name)
	} else {
		flag = flags.ShorthandLookup(word[1:2])
		hasValue = len(word) > len("-n")
	}
	if flag == nil {
		return false, fmt.Errorf("`%s` has no flag %s", cmd.CommandPath(), word)
	}
	return flag.NoOptDefVal == "" && !hasValue, nil
}

func subcommand(cmd *cobra.Command, name string) *cobra.Command {
	for _, sub := range cmd.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}
