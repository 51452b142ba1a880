package console

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// Notice writes a line to standard error. On a terminal the line is wrapped.
func (c *Console) Notice(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if c.errWidth > 0 {
		text = terminal.Wrap(text, c.errWidth)
	}
	fmt.Fprintln(c.Err, text)
}

// Show writes text that has its own lines to standard error, such as a command to copy.
func (c *Console) Show(format string, args ...any) { fmt.Fprintf(c.Err, format, args...) }

// Printf writes to standard output. It replaces control characters, which a service or a BMC may
// have sent.
func (c *Console) Printf(format string, args ...any) {
	fmt.Fprintf(terminal.Writer(c.Out), format, args...)
}

// PrintJSON writes v to standard output.
func (c *Console) PrintJSON(v any) error {
	e := json.NewEncoder(c.Out)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		return fmt.Errorf("write JSON: %w", err)
	}
	return nil
}

// Style returns colours and width for standard output.
func (c *Console) Style() terminal.Style {
	style := terminal.Style{Now: time.Now(), Width: terminalWidth(c.Out)}
	style.Color = style.Width > 0 && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	return style
}

// PrintsToTerminal reports whether standard output is a terminal, and not a pipe or a file.
func (c *Console) PrintsToTerminal() bool { return terminalWidth(c.Out) > 0 }

// terminalWidth returns the columns of a terminal, and 0 for anything else.
func terminalWidth(w io.Writer) int {
	file, ok := w.(*os.File)
	if !ok {
		return 0
	}
	columns, _, err := term.GetSize(int(file.Fd()))
	if err != nil {
		return 0
	}
	if columns == 0 { // a serial console does not know its size
		return DefaultWidth
	}
	return columns
}
