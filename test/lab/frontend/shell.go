package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
)

// This file stands for the SSH login with which keepone runs a shell script on a host.

const (
	// orderShell is followed by the script as a JSON string. The response is a shellResult.
	orderShell = "shell"
	maxScript  = 1 << 16
)

type shellResult struct{ Output, Failure string }

// isShellScript reports whether a command of keepone is a script that needs a real shell on the host.
func isShellScript(command string) bool {
	return command == "true" || strings.Contains(command, "echo keepone-end")
}

func runOnHost(ctx context.Context, host, script string, out io.Writer) error {
	conn, err := (&net.Dialer{Timeout: listLimit}).DialContext(ctx, "tcp", net.JoinHostPort(host, hostPort))
	if err != nil {
		return fmt.Errorf("reach %s: %w", host, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	fmt.Fprintln(conn, orderShell)
	var result shellResult
	if err := errors.Join(json.NewEncoder(conn).Encode(script), json.NewDecoder(conn).Decode(&result)); err != nil {
		return fmt.Errorf("run a script on %s: %w", host, err)
	}
	fmt.Fprint(out, result.Output)
	if result.Failure != "" {
		return errors.New(result.Failure)
	}
	return nil
}

func serveShell(in io.Reader, out io.Writer) {
	var script string
	if json.NewDecoder(in).Decode(&script) != nil {
		return
	}
	output, err := exec.Command("/bin/sh", "-c", script).CombinedOutput()
	result := shellResult{Output: string(output)}
	if err != nil {
		result.Failure = err.Error()
	}
	_ = json.NewEncoder(out).Encode(result) // the front-end may have given up
}
