//go:build pages

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/version"
)

// init replaces the program if it is built with the tag pages. It then writes keepone's manual
// pages and shell completions: `keepone DATE DIRECTORY`. The build of the package runs it.
func init() {
	if err := writePages(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "keepone pages:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func writePages(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: DATE DIRECTORY")
	}
	date, err := time.Parse(time.DateOnly, args[0])
	if err != nil {
		return fmt.Errorf("read date: %w", err)
	}
	dir := args[1]
	root := rootCommand(&console.Console{})
	root.DisableAutoGenTag = true
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	header := &doc.GenManHeader{Section: "8", Date: &date, Source: "keepone " + version.Version, Manual: "keepone"}
	if err := doc.GenManTree(root, header, dir); err != nil {
		return fmt.Errorf("write manual pages: %w", err)
	}
	if err := tidyPages(dir); err != nil {
		return fmt.Errorf("write manual pages: %w", err)
	}
	return writeCompletions(root, dir)
}

// valueOption matches an option with a value, as cobra writes it: --to="" and a description with
// the value's type.
var valueOption = regexp.MustCompile(`(\\fB--[a-z-]+\\fP)=("?)([^"\n]*)"?\n\t((?:.*?))\\fB([a-z]+)\\fR(.*)`)

// zeroDefaults are the default values that a page does not mention.
var zeroDefaults = []string{"", "[]", "0"}

// tidyPages writes options as the help does: --to node instead of --to="", and --no-wait instead of
// --no-wait[=false].
func tidyPages(dir string) error {
	pages, err := filepath.Glob(filepath.Join(dir, "*.8"))
	if err != nil {
		return err
	}
	for _, path := range pages {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		page := strings.ReplaceAll(string(text), "[=false]", "")
		page = valueOption.ReplaceAllStringFunc(page, func(option string) string {
			part := valueOption.FindStringSubmatch(option)
			value := ""
			if !slices.Contains(zeroDefaults, part[3]) {
				value = " (default " + part[3] + ")"
			}
			return part[1] + " \\fI" + part[5] + "\\fP\n\t" + part[4] + part[5] + part[6] + value
		})
		if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func writeCompletions(root *cobra.Command, dir string) error {
	shells := map[string]func(io.Writer) error{
		"keepone.bash": func(w io.Writer) error { return root.GenBashCompletionV2(w, true) },
		"_keepone":     root.GenZshCompletion,
		"keepone.fish": func(w io.Writer) error { return root.GenFishCompletion(w, true) },
	}
	for name, write := range shells {
		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			return fmt.Errorf("write completion: %w", err)
		}
		if err := errors.Join(write(f), f.Close()); err != nil {
			return fmt.Errorf("write completion: %w", err)
		}
	}
	return nil
}
