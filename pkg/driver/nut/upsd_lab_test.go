//go:build lab

package nut

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const users = `[keepone]
password = "a \"b\\c\#d"
instcmds = load.off
upsmon secondary
[commands-only]
password = p
instcmds = load.off
`

var keepone = Account{"keepone", `a "b\c#d`}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timeout: %s", what)
		}
	}
}

// startUpsd starts dummy-ups and upsd on the loopback interface. stop stops both, and returns their output.
func startUpsd(t *testing.T) (address string, stop func() string) {
	t.Helper()
	return startUpsdWith(t, "")
}

// startUpsdWith is startUpsd with more lines for upsd.conf.
func startUpsdWith(t *testing.T, settings string) (address string, stop func() string) {
	t.Helper()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address = listener.Addr().String()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"ups.conf":   "[u]\ndriver = dummy-ups\nport = u.dev\n",
		"u.dev":      "battery.charge: 70\nups.delay.shutdown: 20\nups.status: OL RB\n",
		"upsd.conf":  "LISTEN " + strings.Replace(address, ":", " ", 1) + "\n" + settings,
		"upsd.users": users,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var started []*exec.Cmd
	var outputs [2]strings.Builder
	stop = func() string {
		cancel()
		for _, cmd := range started {
			_ = cmd.Wait() // it was killed
		}
		return outputs[0].String() + outputs[1].String()
	}
	t.Cleanup(func() { stop() })
	start := func(argv ...string) {
		cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], "-F", "-u", "root")...)
		cmd.Env = append(os.Environ(), "NUT_CONFPATH="+dir, "NUT_STATEPATH="+dir, "NUT_ALTPIDPATH="+dir)
		cmd.Stderr = &outputs[len(started)]
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		started = append(started, cmd)
	}
	start("/lib/nut/dummy-ups", "-a", "u")
	eventually(t, "the socket of dummy-ups", func() bool { _, err := os.Stat(dir + "/dummy-ups-u"); return err == nil })
	_ = listener.Close()
	start("/lib/nut/upsd")
	eventually(t, "upsd", func() bool {
		found, err := Inspect(ctx, address, "u")
		return err == nil && found.HasFlag("RB") && len(found.Commands) > 0
	})
	return address, stop
}

func TestChecksWithRealUpsd(t *testing.T) {
	address, stop := startUpsd(t)
	found, err := Inspect(t.Context(), address, "u")
	if err != nil || found.Charge != 70 || found.ShutdownDelay != 20 || len(found.Clients) != 0 || !slices.Contains(found.Commands, "load.off") {
		t.Errorf("got %+v, %v", found, err)
	}
	for account, want := range map[Account]error{
		keepone:                nil,
		{"keepone", "wrong"}:   ErrLoginRefused,
		{"nobody", "p"}:        ErrLoginRefused,
		{"commands-only", "p"}: ErrLoginRefused,
	} {
		if err := CheckLogin(t.Context(), address, "u", account); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", account, err, want)
		}
	}
	log := stop()
	if strings.Count(log, "logged into") != 1 || strings.Contains(log, "Instant command") {
		t.Errorf("the log should have one login and no command:\n%s", log)
	}
}

func TestStayLoggedInWithRealUpsd(t *testing.T) {
	address, stop := startUpsd(t)
	hasClients := func(count int) func() bool {
		return func() bool {
			found, err := Inspect(t.Context(), address, "u")
			return err == nil && len(found.Clients) == count && (count == 0 || found.Clients[0] == found.Local)
		}
	}
	result := make(chan error, 1)
	stay := func(ctx context.Context) {
		result <- StayLoggedIn(ctx, address, "u", keepone, 10*time.Millisecond, time.Minute)
	}

	ctx, logOut := context.WithCancel(t.Context())
	go stay(ctx)
	eventually(t, "the login", hasClients(1))
	logOut()
	if err := <-result; err != nil {
		t.Error(err)
	}
	eventually(t, "the logout", hasClients(0))

	go stay(t.Context())
	eventually(t, "the second login", hasClients(1))
	stop()
	if err := <-result; err == nil {
		t.Error("the exit of upsd is not noticed")
	}
}
