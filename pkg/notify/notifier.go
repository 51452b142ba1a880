package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// This file runs keepone-notify, which sends notifications and checks the URLs of their targets.

const (
	name = "keepone-notify"
	// timeout is longer than the program's own timeout.
	timeout = 30 * time.Second
)

// ErrNoProgram is returned if keepone-notify is not installed.
var ErrNoProgram = errors.New("reinstall the keepone package on this node")

// Program is the path of keepone-notify.
type Program string

// InstalledProgram returns the keepone-notify that is installed beside the running program.
func InstalledProgram() Program {
	own, err := os.Executable()
	if err != nil {
		return Program("/usr/sbin/" + name)
	}
	return ProgramIn(filepath.Dir(own))
}

// ProgramIn returns the keepone-notify in a directory.
func ProgramIn(dir string) Program { return Program(filepath.Join(dir, name)) }

// Send returns once the target has accepted the message.
func (p Program) Send(ctx context.Context, target string, order Order) error {
	return p.run(ctx, "send", target, order)
}

// Check returns an error if the URL can't be that of a target. It makes no connection.
func (p Program) Check(ctx context.Context, target, url string) error {
	return p.run(ctx, "check", target, Order{URL: url})
}

// run starts keepone-notify. No error contains its output, which may contain secrets after a crash.
func (p Program) run(ctx context.Context, verb, target string, order Order) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, err := json.Marshal(order)
	if err != nil {
		return errors.New("the message can't be encoded")
	}
	var out bytes.Buffer
	err = program.Stream(ctx, bytes.NewReader(text), &out, string(p), verb, target)
	var failed *program.Error
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s is missing: %w", p, ErrNoProgram)
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("no response within %s", timeout)
	case errors.As(err, &failed) && failed.Code >= 0:
		return fmt.Errorf("%s failed with exit code %d", name, failed.Code)
	case err != nil:
		return fmt.Errorf("%s can't be started on this node", name)
	}
	var outcome Outcome
	if err := json.Unmarshal(out.Bytes(), &outcome); err != nil {
		return fmt.Errorf("%s returned no result", name)
	}
	if outcome.Error != "" {
		return errors.New(outcome.Error)
	}
	return nil
}
