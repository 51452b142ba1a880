// Command browser drives Chromium for the lab case of the web page. It reads commands as JSON, one a
// line, and answers each one. Chromium ends with the program, which ends when its input does.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	chromelog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/chromedp"
)

// command is one line of the input.
type command struct {
	Do    string        // see run
	In    string        // URL, expression, file, or the CSS selector of an element
	Text  string        // what to type
	Size  [2]int64      // of the window
	Dark  bool          // colour scheme that the reader prefers
	Limit time.Duration // of the wait for the element or the expression
}

// answer is one line of the output.
type answer struct {
	Value json.RawMessage `json:",omitempty"`
	Error string          `json:",omitempty"`
}

func main() {
	checksCertificates := flag.Bool("check-certificates", false, "behave like a browser that has not imported the cluster's CA")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *checksCertificates, os.Stdin, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "browser:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, checksCertificates bool, in io.Reader, out io.Writer) (err error) {
	profile, err := os.MkdirTemp("", "keepone-browser-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(profile)) }()
	ctx, cancel := chromedp.NewExecAllocator(ctx, append(
		chromedp.DefaultExecAllocatorOptions[:],
		chromedp.UserDataDir(profile),
		chromedp.Flag("disable-dev-shm-usage", true),
		chromedp.NoSandbox, // the lab runs as root
		chromedp.Flag("ignore-certificate-errors", !checksCertificates),
		// It reaches only nodes of the lab and this machine.
		chromedp.Flag("proxy-server", "direct://"),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 10.*, EXCLUDE 127.0.0.1"),
	)...)
	defer cancel()
	// chromedp reports events that it does not know as errors.
	ctx, cancelTab := chromedp.NewContext(ctx, chromedp.WithErrorf(func(string, ...any) {}))
	defer cancelTab()
	defer func() { err = errors.Join(err, chromedp.Cancel(ctx)) }() // waits until Chromium has ended
	var bad faults
	if err := chromedp.Listen(ctx, bad.add); err != nil {
		return fmt.Errorf("start Chromium: %w", err)
	}
	if _, err := chromedp.Call(ctx, chromelog.Enable, cdp.Empty{}); err != nil {
		return fmt.Errorf("enable Chromium's log: %w", err)
	}
	lines, stopped := make(chan command), make(chan error, 1)
	go func() { stopped <- read(ctx, in, lines) }()
	for {
		select {
		case c := <-lines:
			var a answer
			if c.Do == "faults" {
				a.Value, err = bad.take()
			} else {
				a.Value, err = c.run(ctx)
			}
			if err != nil {
				a.Error = err.Error()
			}
			if err := json.NewEncoder(out).Encode(a); err != nil {
				return err
			}
		case err := <-stopped:
			return err
		case <-ctx.Done():
			return nil // Ctrl-C; the reader ends with the process
		}
	}
}

// read passes on each command until the input ends.
func read(ctx context.Context, in io.Reader, lines chan<- command) error {
	for scan := bufio.NewScanner(in); ; {
		if !scan.Scan() {
			return scan.Err()
		}
		var c command
		if err := json.Unmarshal(scan.Bytes(), &c); err != nil {
			return fmt.Errorf("read command: %w", err)
		}
		select {
		case lines <- c:
		case <-ctx.Done():
			return nil
		}
	}
}

func (c command) run(ctx context.Context) (value json.RawMessage, err error) {
	if c.Limit <= 0 {
		c.Limit = 10 * time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	if value, err = c.do(ctx); err != nil {
		return nil, fmt.Errorf("%s %s: %w", c.Do, c.In, err)
	}
	return value, nil
}

func (c command) do(ctx context.Context) (json.RawMessage, error) {
	switch c.Do {
	case "open":
		return nil, chromedp.Do(ctx, chromedp.Navigate(c.In))
	case "click":
		return nil, chromedp.Do(ctx, chromedp.Click(chromedp.CSS(c.In)))
	case "type":
		return nil, chromedp.Do(ctx, chromedp.SendKeys(chromedp.CSS(c.In), c.Text))
	case "evaluate":
		return chromedp.Run(ctx, chromedp.Evaluate[json.RawMessage](c.In))
	case "await":
		return nil, c.await(ctx)
	case "window":
		scheme := &emulation.MediaFeature{Name: "prefers-color-scheme", Value: "light"}
		if c.Dark {
			scheme.Value = "dark"
		}
		_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{scheme}})
		return nil, errors.Join(err, chromedp.Do(ctx, chromedp.EmulateViewport(c.Size[0], c.Size[1])))
	case "screenshot", "screenshot-all":
		const lossless = 100
		capture := chromedp.CaptureScreenshot()
		if c.Do == "screenshot-all" {
			capture = chromedp.FullScreenshot(lossless)
		}
		picture, err := chromedp.Run(ctx, capture)
		if err != nil {
			return nil, err
		}
		return nil, os.WriteFile(c.In, picture, 0o644)
	case "audit":
		return audit(ctx, c.In)
	case "controls":
		return controls(ctx)
	}
	return nil, errors.New("unknown command")
}

// await waits until an expression is true, also if the browser opens another page meanwhile. A page that is
// still loading does not count, because the next command would find it without its styles and its script.
func (c command) await(ctx context.Context) error {
	for {
		is, err := chromedp.Run(ctx, chromedp.Evaluate[bool](`document.readyState == "complete" && !!(`+c.In+")"))
		if err == nil && is {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not true after %s: %w", c.Limit, errors.Join(ctx.Err(), err))
		case <-time.After(50 * time.Millisecond):
		}
	}
}
