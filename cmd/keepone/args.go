package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
)

// likelyFlag is the key of an annotation. Its value names the flag that an operator has probably forgotten if the
// command gets one argument too many: `keepone what-if --lose n1` is often typed without --lose.
const likelyFlag = "likely-flag"

// argumentsOf returns the placeholders of the positional arguments in the Use line of cmd, such as NODE.
func argumentsOf(cmd *cobra.Command) []string {
	var list []string
	words := strings.Fields(cmd.Use)
	for i := 1; i < len(words); i++ {
		name := strings.TrimSuffix(strings.Trim(words[i], "[]"), "...")
		isFlag := strings.HasPrefix(name, "-")
		isFlagValue := strings.HasPrefix(words[i-1], "--") && words[i-1] != "--"
		isSyntax := words[i] == "COMMAND" || words[i] == "|" // a subcommand, or the bar between alternatives
		if isFlag || isFlagValue || isSyntax {
			continue
		}
		list = append(list, name)
	}
	return list
}

// strictArgs makes wrong arguments and unknown subcommands usage errors, for cmd and its subcommands. It replaces the
// messages of cobra's validators. A validator that returns a usage error keeps its own message.
func strictArgs(cmd *cobra.Command) {
	validate := cmd.Args
	if validate == nil {
		validate = cobra.NoArgs
	}
	cmd.SuggestionsMinimumDistance = 2 // letters
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := validate(cmd, args)
		if err == nil || errors.Is(err, console.ErrUsage) {
			return err
		}
		return console.WrongUsage(argumentCountError(cmd, args))
	}
	for _, sub := range cmd.Commands() {
		strictArgs(sub)
	}
}

// argumentCountError names the first argument that is missing or surplus.
func argumentCountError(cmd *cobra.Command, args []string) error {
	expected := argumentsOf(cmd)
	if len(args) <= len(expected) {
		return fmt.Errorf("missing %s", strings.Join(expected[len(args):], " and "))
	}
	if len(expected) == 0 && cmd.HasSubCommands() {
		return unknownCommand(cmd, args[0])
	}

	surplus := args[len(expected):]
	flag := cmd.Annotations[likelyFlag]
	if flag != "" && len(surplus) == 1 && !cmd.Flags().Changed(flag) {
		meant := slices.Concat([]string{cmd.CommandPath()}, args[:len(expected)], []string{"--" + flag, surplus[0]})
		return fmt.Errorf("unexpected argument %q (did you mean `%s`?)", surplus[0], strings.Join(meant, " "))
	}
	return withSuggestion(cmd, args[0], fmt.Errorf("unexpected argument %q", surplus[0]))
}

func unknownCommand(parent *cobra.Command, name string) error {
	return withSuggestion(parent, name, fmt.Errorf("unknown command %q for `%s`", name, parent.CommandPath()))
}

// withSuggestion adds to err the subcommands of cmd whose names are similar to word.
func withSuggestion(cmd *cobra.Command, word string, err error) error {
	if similar := cmd.SuggestionsFor(word); len(similar) > 0 {
		return fmt.Errorf("%w (did you mean %s?)", err, strings.Join(similar, " or "))
	}
	return err
}

// addBuiltinCommands adds cobra's help and completion commands, with the same checks of arguments as the others. Call
// it after SetOut, because the completion command captures the output stream.
func addBuiltinCommands(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "help":
			cmd.Use = "help [COMMAND...]"
			cmd.Short = "Show the help of a command"
			cmd.Long = ""
			cmd.Example = "keepone help volume backup"
			cmd.Args = checkHelpTopic
		case "completion":
			cmd.Use = "completion COMMAND"
			cmd.Short = "Print the completion script for a shell"
			cmd.RunE = showHelp // cobra checks arguments only for a command that can run
			strictArgs(cmd)
		}
	}
}

// checkHelpTopic returns a usage error unless args name a command. Arguments of that command may follow.
func checkHelpTopic(help *cobra.Command, args []string) error {
	topic, rest, err := help.Root().Find(args)
	if err != nil {
		return console.WrongUsage(err)
	}
	if len(rest) > 0 && len(argumentsOf(topic)) == 0 {
		return console.WrongUsage(unknownCommand(topic, rest[0]))
	}
	return nil
}
