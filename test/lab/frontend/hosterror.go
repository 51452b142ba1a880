package main

import (
	"context"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// hostErrorHook is "keepone-frontend host-error". It does what OpenNebula's ft/host_error.rb does
// with -m: it waits, has the host fenced by the script beside it, and only then has its virtual
// machines scheduled again. Standard input has the host in base64, and the options.
func hostErrorHook(ctx context.Context, in io.Reader, out io.Writer) error {
	text, err := io.ReadAll(in)
	words := strings.Fields(string(text))
	if err != nil || len(words) == 0 {
		return errors.Join(errors.New("no host on standard input"), err)
	}
	options, err := parseHostError(words[1:])
	if err != nil {
		return err
	}
	body, err := base64.StdEncoding.DecodeString(words[0])
	if err != nil {
		return fmt.Errorf("read host: %w", err)
	}
	var host struct {
		ID int `xml:"ID"`
	}
	if err := xml.Unmarshal(body, &host); err != nil {
		return fmt.Errorf("read host: %w", err)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Duration(options.cycles) * monitorInterval):
	}
	now, err := callOned(ctx, "one.host.info", host.ID)
	if err != nil {
		return err
	}
	if !strings.Contains(now, fmt.Sprintf("<STATE>%d</STATE>", hostError)) {
		fmt.Fprintln(out, "the host is back")
		return nil
	}
	if options.fence {
		if err := fenceHost(ctx, now, out); err != nil {
			return err
		}
	}
	return rescheduleAll(ctx, host.ID, out)
}

type hostErrorOptions struct {
	cycles int // of monitoring to wait
	fence  bool
}

func parseHostError(words []string) (hostErrorOptions, error) {
	o := hostErrorOptions{cycles: 2, fence: true}
	migrate := false
	for i := 0; i < len(words); i++ {
		switch words[i] {
		case "-m", "--migrate":
			migrate = true
		case "-u", "--no-fencing":
			o.fence = false
		case "-p", "--pause":
			i++
			cycles, err := strconv.Atoi(strings.Join(words[i:min(i+1, len(words))], ""))
			if err != nil {
				return o, fmt.Errorf("read -p: %w", err)
			}
			o.cycles = cycles
		default:
			return o, fmt.Errorf("option %s is not supported", words[i])
		}
	}
	if !migrate {
		return o, errors.New("-m is missing")
	}
	return o, nil
}

func fenceHost(ctx context.Context, host string, out io.Writer) error {
	script := filepath.Join(hookFolder, "ft", "fence_host.sh")
	cmd := exec.CommandContext(ctx, script)
	cmd.Stdin = strings.NewReader(base64.StdEncoding.EncodeToString([]byte(host)))
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("fence host: %w", err)
	}
	return nil
}

// rescheduleAll has all guests of a host scheduled again. OpenNebula refuses those in a state that
// passes.
func rescheduleAll(ctx context.Context, host int, out io.Writer) error {
	text, err := callOned(ctx, "one.vmpool.info", -2, -1, -1, -1)
	if err != nil {
		return err
	}
	var pool struct {
		VMs []struct {
			ID    int `xml:"ID"`
			State int `xml:"STATE"`
			Host  int `xml:"HISTORY_RECORDS>HISTORY>HID"`
		} `xml:"VM"`
	}
	if err := xml.Unmarshal([]byte(text), &pool); err != nil {
		return fmt.Errorf("read virtual machines: %w", err)
	}
	for _, vm := range pool.VMs {
		if vm.Host != host || (vm.State != stateActive && vm.State != statePoweroff) {
			continue
		}
		_, err := callOned(ctx, "one.vm.action", "resched", vm.ID)
		fmt.Fprintf(out, "resched %d: %v\n", vm.ID, err)
	}
	return nil
}

// callOned calls the front-end on this machine with oneadmin's password.
func callOned(ctx context.Context, method string, args ...any) (string, error) {
	auth, err := os.ReadFile("/var/lib/one/.one/one_auth")
	if err != nil {
		return "", fmt.Errorf("read password: %w", err)
	}
	body := "<?xml version=\"1.0\"?><methodCall><methodName>" + method + "</methodName><params><param><value><string>" +
		escape(strings.TrimSpace(string(auth))) + "</string></value></param>"
	for _, arg := range args {
		kind := "string"
		if _, isInt := arg.(int); isInt {
			kind = "i4"
		}
		body += fmt.Sprintf("<param><value><%s>%s</%[1]s></value></param>", kind, escape(fmt.Sprint(arg)))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://127.0.0.1:2633/RPC2", strings.NewReader(body+"</params></methodCall>"))
	if err != nil {
		return "", fmt.Errorf("%s: %w", method, err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", fmt.Errorf("%s: %w", method, err)
	}
	defer resp.Body.Close()
	var answer struct {
		Values []argument `xml:"params>param>value>array>data>value"`
	}
	if err := xml.NewDecoder(resp.Body).Decode(&answer); err != nil || len(answer.Values) < 2 {
		return "", fmt.Errorf("%s: read answer: %w", method, errors.Join(err, errors.New("it has no values")))
	}
	if answer.Values[0].Boolean != "1" {
		return "", errors.New(answer.Values[1].String)
	}
	return answer.Values[1].String + answer.Values[1].I4, nil
}
