package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const AdminKeyring = "/etc/ceph/ceph.client.admin.keyring"

// Typed is the answer to a prompt that has this text.
type Typed struct{ Prompt, Answer string }

const (
	// terminalTimeout is for one command. The longest is keepone init, which installs two nodes.
	terminalTimeout = 6 * time.Minute
	// promptPause is how long the screen must stay unchanged before a prompt is answered. It gives a
	// password prompt the time to turn off the echo.
	promptPause = 250 * time.Millisecond
	// maxPrompts stops a dialogue that refuses an answer and repeats its question.
	maxPrompts = 60
)

// terminalScript runs the command $0 in a pseudo terminal whose keyboard is a named pipe.
const terminalScript = `export NO_COLOR=1
exec script --quiet --return --flush --command "stty cols 96; $0" /dev/null </run/keyboard`

// commandResult is how a command in a terminal has exited.
type commandResult struct {
	code int
	err  error
}

var (
	escapeSequence = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]`)
	endOfLine      = regexp.MustCompile(`[ \r]+\n`)
	overwritten    = regexp.MustCompile(`(?m)^.*\r`)
)

// AnswerTo returns the answer to the last prompt on a screen.
func AnswerTo(screen string, answers []Typed) string {
	screen = strings.Join(strings.Fields(screen), " ")
	best, answer := -1, ""
	if strings.Contains(screen, "(yes or no)") {
		answer = "no"
	}
	for _, a := range answers {
		if at := strings.LastIndex(screen, a.Prompt); at > best {
			best, answer = at, a.Answer
		}
	}
	return answer
}

// RunInTerminal runs a shell command in a terminal on a node, and returns the screen and the exit
// code. At each prompt it types what answer returns for the screen so far and its newest part.
func RunInTerminal(ctx context.Context, n *lab.Node, command string, answer func(screen, newest string) string) (string, int, error) {
	keyboard, err := openKeyboard(ctx, n)
	if err != nil {
		return "", 0, err
	}
	defer keyboard.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	process, err := n.Launch(ctx, "sh", "-c", terminalScript, command)
	if err != nil {
		return "", 0, err
	}
	exited := make(chan commandResult, 1)
	go func() {
		code, err := process.Wait(terminalTimeout)
		exited <- commandResult{code, err}
	}()
	previous := ""
	answered := 0 // length of the screen at the last prompt
	for prompts := 0; prompts < maxPrompts; {
		select {
		case result := <-exited:
			return PlainText(process.Output()), result.code, result.err
		case <-time.After(promptPause):
		}
		screen := process.Output()
		waitsForInput := screen == previous && len(screen) > answered && strings.HasSuffix(screen, ": ")
		previous = screen
		if !waitsForInput {
			continue
		}
		if _, err := fmt.Fprintln(keyboard, answer(PlainText(screen), screen[answered:])); err != nil {
			cancel()
			<-exited
			return PlainText(screen), 0, fmt.Errorf("type an answer: %w", err)
		}
		answered = len(screen)
		prompts++
	}
	cancel()
	<-exited
	return PlainText(previous), 0, errors.New("the command asks too many questions")
}

func openKeyboard(ctx context.Context, n *lab.Node) (*os.File, error) {
	_, err := Sh(ctx, n, "rm -f /run/keyboard && mkfifo /run/keyboard")
	path, pathErr := n.LivePath("/run/keyboard")
	if err := errors.Join(err, pathErr); err != nil {
		return nil, fmt.Errorf("create the keyboard: %w", err)
	}
	return os.OpenFile(path, os.O_RDWR, 0) // unlike O_WRONLY, this does not wait for a reader
}

// PlainText returns the text that a terminal shows after this output.
func PlainText(output string) string {
	output = escapeSequence.ReplaceAllString(output, "")
	output = endOfLine.ReplaceAllString(output, "\n")
	return overwritten.ReplaceAllString(output, "")
}
