package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

func configEditCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use: "edit", Short: "Edit the cluster document in an editor", Args: cobra.NoArgs,
		Long: "Opens the document in $VISUAL, $EDITOR, editor or vi. Then validates it, shows the changes, and applies them after " +
			"confirmation. Write a new password as plain text: keepone seals (encrypts) it before it leaves this node.\n\n" +
			"If the changes can't be applied, for example because someone else has changed the document, they are kept in a " +
			"private file. Ctrl-C at a question discards them.",
		Example: "keepone config edit\nEDITOR=nano keepone config edit",
		RunE:    func(cmd *cobra.Command, _ []string) error { return editDocument(cmd.Context(), c) },
	}
}

// editChoice is what happens to the edited file next. The values are the words that the operator types.
type editChoice string

const (
	choiceApply   editChoice = "yes"
	choiceEdit    editChoice = "edit"
	choiceKeep    editChoice = "keep"
	choiceDiscard editChoice = "discard"
)

var (
	errEditKept      = fmt.Errorf("%w: nothing was applied", console.ErrNotConfirmed)
	errEditDiscarded = fmt.Errorf("%w: the changes were discarded", console.ErrNotConfirmed)
)

// documentEdit is one run of `keepone config edit`.
type documentEdit struct {
	c        *console.Console
	original core.Document
	editor   string // a shell command
	path     string // of the copy that is edited
}

func editDocument(ctx context.Context, c *console.Console) error {
	if !c.IsTerminal() {
		return fmt.Errorf("%w: `keepone config edit` needs a terminal. In a script, use `keepone config show --document` and `keepone config apply`",
			console.ErrRefused)
	}
	editor, err := findEditor()
	if err != nil {
		return err
	}
	e := documentEdit{c: c, editor: editor}
	if err := c.Query(ctx, api.MethodConfig, struct{}{}, &e.original); err != nil {
		return err
	}
	if config.HasHiddenPasswords(e.original.Text) {
		return fmt.Errorf("%w: only root may change the cluster document: use sudo", console.ErrRefused)
	}

	// SIGINT must not cancel the whole command, because editors use it as a key. Only the review listens for it.
	ctx, stop := signal.NotifyContext(context.WithoutCancel(ctx), syscall.SIGTERM, syscall.SIGHUP)
	defer stop()

	// The directory has mode 0700, which also protects the editor's swap and backup files.
	dir, err := os.MkdirTemp("", "keepone-edit-")
	if err != nil {
		return fmt.Errorf("create temporary directory: %w", err)
	}
	e.path = filepath.Join(dir, "cluster.toml")
	if err := os.WriteFile(e.path, []byte(strings.TrimRight(e.original.Text, "\n")+"\n"), 0o600); err != nil {
		return errors.Join(fmt.Errorf("write temporary file: %w", err), os.RemoveAll(dir))
	}

	err = e.editAndApply(ctx)
	if err != nil && !errors.Is(err, errEditDiscarded) && e.isModified() {
		c.Notice("Your version is kept in %s. Remove it when you are done, because new passwords in it are plain text. "+
			"To review and apply it:", e.path)
		c.Show("  keepone config diff %[1]s\n  keepone config apply %[1]s\n", e.path)
		return err
	}
	if left := os.RemoveAll(dir); left != nil {
		c.Notice("Remove %s, which may contain passwords: %v", dir, left)
	}
	return err
}

// findEditor returns the command of the operator's editor.
func findEditor() (string, error) {
	configured := cmp.Or(strings.TrimSpace(os.Getenv("VISUAL")), strings.TrimSpace(os.Getenv("EDITOR")))
	if configured != "" {
		return configured, nil
	}
	for _, name := range []string{"editor", "vi"} {
		if _, err := exec.LookPath(name); err == nil {
			return name, nil
		}
	}
	return "", errors.New("no editor found: set VISUAL or EDITOR")
}

func (e documentEdit) editAndApply(ctx context.Context) error {
	for {
		if err := e.runEditor(ctx); err != nil {
			return err
		}
		if !e.isModified() {
			e.c.Printf("The document was not modified.\n")
			return nil
		}
		editAgain, err := e.reviewAndApply(ctx)
		if !editAgain {
			return err
		}
	}
}

// runEditor returns when the editor has exited. The shell splits the command, so the editor may have arguments.
func (e documentEdit) runEditor(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", "exec "+e.editor+` "$@"`, "sh", e.path) //nolint:gosec // the operator's own editor
	cmd.Stdin = e.c.In
	// Not the console's writers, which replace the escape sequences that an editor needs.
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second // for the editor to restore the terminal before it is killed
	// Stop waits for signals that are being delivered, so a Ctrl-C that was meant for the editor does not reach the review.
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, os.Interrupt)
	defer signal.Stop(ignored)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run editor %q: %w. Nothing was applied", e.editor, err)
	}
	return nil
}

// isModified reports whether the file exists and may differ from the original.
func (e documentEdit) isModified() bool {
	data, err := os.ReadFile(e.path)
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	return !sameText(string(data), e.original.Text)
}

// reviewAndApply checks the file, asks the operator, and applies the file if that is confirmed.
func (e documentEdit) reviewAndApply(untilTerminated context.Context) (editAgain bool, err error) {
	ctx, stop := signal.NotifyContext(untilTerminated, os.Interrupt)
	defer stop()
	text, choice, err := e.review(ctx)
	// Only a Ctrl-C at a question discards the changes. At any other moment it may have been meant for the editor.
	pressedCtrlC := ctx.Err() != nil && untilTerminated.Err() == nil
	switch {
	case choice == choiceDiscard, pressedCtrlC && errors.Is(err, console.ErrNotConfirmed):
		return false, errEditDiscarded
	case err != nil:
		return false, err
	case choice == choiceKeep:
		return false, errEditKept
	case choice == choiceEdit:
		return true, nil
	}
	// With Expect, the cluster also refuses if the document has changed since the review.
	_, err = applyDocument(ctx, e.c, api.Config{Text: text, File: e.path, Expect: e.original.Version})
	return false, err
}

// review prints the file's problems or changes, and returns the text that was checked and the operator's choice.
func (e documentEdit) review(ctx context.Context) (string, editChoice, error) {
	const fixQuestion = "Edit the file again, keep it for later, or discard your changes?"
	text, changes, err := checkChanges(ctx, e.c, e.path)
	if ctx.Err() != nil {
		return "", choiceKeep, nil
	}
	if err != nil {
		e.c.PrintError(err, "")
		choice, err := e.ask(ctx, fixQuestion, choiceEdit, choiceKeep, choiceDiscard)
		return "", choice, err
	}
	if changes.Version != e.original.Version {
		return "", choiceKeep, fmt.Errorf("%w: the cluster document changed from version %d to %d while you were editing. Your version would undo that change",
			console.ErrRefused, e.original.Version, changes.Version)
	}
	printChanges(e.c, changes)
	if changes.Refused != "" {
		choice, err := e.ask(ctx, fixQuestion, choiceEdit, choiceKeep, choiceDiscard)
		return "", choice, err
	}
	onlyCommentsChange := len(changes.Lines) == 0
	if e.c.Yes || onlyCommentsChange {
		return text, choiceApply, nil
	}
	choice, err := e.ask(ctx, "Apply these changes to the whole cluster?", choiceApply, choiceEdit, choiceKeep, choiceDiscard)
	return text, choice, err
}

// ask repeats a question until the operator types one of the choices or its first letter. "no" keeps the file.
func (e documentEdit) ask(ctx context.Context, question string, choices ...editChoice) (editChoice, error) {
	words := make([]string, len(choices))
	for i, choice := range choices {
		words[i] = string(choice)
	}
	for {
		answer, err := e.c.ReadLine(ctx, fmt.Sprintf("%s (%s):", question, strings.Join(words, ", ")))
		if err != nil {
			return choiceKeep, err
		}
		answer = strings.ToLower(answer)
		if answer == "no" || answer == "n" {
			return choiceKeep, nil
		}
		for _, word := range words {
			if answer == word || answer == word[:1] {
				return editChoice(word), nil
			}
		}
	}
}
