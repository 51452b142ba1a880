package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// sshConfig is the configuration that the SSH client reads before each connection.
const sshConfig = "/etc/ssh/ssh_config"

// readSSHConfig follows the lines `Include` and `Match exec` of a file. As in OpenSSH, a missing file is ignored, and a
// command that a signal ends is an error.
func readSSHConfig(ctx context.Context, path string) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if pattern, is := strings.CutPrefix(line, "Include "); is {
			included, _ := filepath.Glob(pattern) // a bad pattern matches nothing
			for _, file := range included {
				if err := readSSHConfig(ctx, file); err != nil {
					return err
				}
			}
		}
		if command, is := strings.CutPrefix(line, "Match exec "); is {
			shell := exec.CommandContext(ctx, "/bin/sh", "-c", strings.Trim(command, `"`))
			shell.Stderr = os.Stderr
			if exit, is := errors.AsType[*exec.ExitError](shell.Run()); is && !exit.Exited() {
				return fmt.Errorf("%s: the command of a Match was killed", path)
			}
		}
	}
	return nil
}
