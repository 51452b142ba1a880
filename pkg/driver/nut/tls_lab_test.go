//go:build lab

package nut

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// certificateSettings returns the lines of upsd.conf for a new certificate. Debian's upsd uses NSS.
func certificateSettings(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("certutil"); err != nil {
		t.Skip("needs certutil of the package libnss3-tools")
	}
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/password", []byte("database\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, arguments := range []string{"-N", "-S -x -n upsd -s CN=upsd -t CT,, -g 2048 -z /proc/self/stat"} {
		cmd := exec.CommandContext(t.Context(), "certutil", append(strings.Fields(arguments), "-d", dir, "-f", dir+"/password")...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	return "CERTPATH " + dir + "\nCERTIDENT upsd database\n"
}

// sentBy returns the bytes that use sends to upsd in one connection.
func sentBy(t *testing.T, upsd string, use func(address string)) string {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	server, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", upsd)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	sent := make(chan string, 1)
	go func() {
		defer close(sent)
		client, err := l.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		go func() { _, _ = io.Copy(client, server) }()
		var b bytes.Buffer
		_, _ = io.Copy(server, io.TeeReader(client, &b))
		sent <- b.String()
	}()
	use(l.Addr().String())
	return <-sent
}

func TestPasswordIsEncryptedIfUpsdOffersTLS(t *testing.T) {
	for name, settings := range map[string]string{"with a certificate": certificateSettings(t), "without one": ""} {
		upsd, _ := startUpsdWith(t, settings)
		for what, use := range map[string]func(string){
			"CheckLogin": func(address string) {
				if err := CheckLogin(t.Context(), address, "u", keepone); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			},
			"StayLoggedIn": func(address string) {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				if err := StayLoggedIn(ctx, address, "u", keepone, 100*time.Millisecond, time.Minute); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			},
			"CutAndReturn": func(address string) { // dummy-ups lacks the command
				if err := CutAndReturn(t.Context(), address, "u", keepone.User, keepone.Password); !errors.Is(err, refusal("CMD-NOT-SUPPORTED")) {
					t.Errorf("%s: %v", name, err)
				}
			},
		} {
			if isPlain := strings.Contains(sentBy(t, upsd, use), "PASSWORD"); isPlain != (settings == "") {
				t.Errorf("%s, %s sends the password as plain text: %t", name, what, isPlain)
			}
		}
	}
}
