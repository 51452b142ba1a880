package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
)

// This file stands for the SSH login with which keepone runs a shell script on a host.

const (
	// orderShell is followed by a shellRequest. The response is a shellResult.
	orderShell = "shell"
	maxScript  = 64 << 20 // with its input
)

type shellRequest struct {
	Script string
	Input  []byte
}

type shellResult struct {
	Output, Errors []byte
	Failure        string
}

// isShellScript reports whether a command of keepone is a script that needs a real shell on the host.
func isShellScript(command string) bool {
	return command == "true" || strings.Contains(command, "echo keepone-end")
}

func runOnHost(ctx context.Context, host, script string, in io.Reader, out io.Writer) error {
	input, err := io.ReadAll(in)
	if err != nil {
		return err
	}
	conn, err := (&net.Dialer{Timeout: listLimit}).DialContext(ctx, "tcp", net.JoinHostPort(host, hostPort))
	if err != nil {
		return fmt.Errorf("reach %s: %w", host, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	fmt.Fprintln(conn, orderShell)
	var result shellResult
	if err := errors.Join(json.NewEncoder(conn).Encode(shellRequest{script, input}), json.NewDecoder(conn).Decode(&result)); err != nil {
		return fmt.Errorf("run a script on %s: %w", host, err)
	}
	_, _ = out.Write(result.Output) // the caller notices what is missing
	_, _ = os.Stderr.Write(result.Errors)
	if result.Failure != "" {
		return errors.New(result.Failure)
	}
	return nil
}

func serveShell(in io.Reader, out io.Writer) {
	var request shellRequest
	if json.NewDecoder(in).Decode(&request) != nil {
		return
	}
	var failures bytes.Buffer
	shell := exec.Command("/bin/sh", "-c", request.Script)
	shell.Env = append(os.Environ(), "HOME=/root")
	shell.Stdin, shell.Stderr = bytes.NewReader(request.Input), &failures
	output, err := shell.Output()
	result := shellResult{Output: output, Errors: failures.Bytes()}
	if err != nil {
		result.Failure = err.Error()
	}
	_ = json.NewEncoder(out).Encode(result) // the front-end may have given up
}
