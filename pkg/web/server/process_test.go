package server

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/web/launch"
)

// TestProcess: the program uses each new certificate without a restart, and ends with keeponed.
func TestProcess(t *testing.T) {
	id, err := pki.Init(t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	file, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	read, write := io.Pipe()
	done := make(chan error, 1)
	go func() {
		done <- Process{Setup: read, Listener: file, Log: slog.New(slog.DiscardHandler)}.Run(t.Context())
	}()
	for _, address := range []string{"10.0.0.1", "10.0.0.2"} {
		page, err := id.PageCertificate([]netip.Addr{netip.MustParseAddr(address)}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if err := json.NewEncoder(write).Encode(launch.Setup{Node: "n1", Certificate: string(page.Chain), Key: string(page.Key)}); err != nil {
			t.Fatal(err)
		}
		for until := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
			conn, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true})
			if err != nil {
				t.Fatal(err)
			}
			got := conn.ConnectionState().PeerCertificates[0].IPAddresses[0].String()
			_ = conn.Close()
			if got == address {
				break
			}
			if time.Now().After(until) {
				t.Fatalf("certificate for %s, want %s", got, address)
			}
		}
	}
	if err := write.Close(); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(10 * time.Second):
		t.Error("it continues without keeponed")
	}
}

func TestProcessAlone(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "no-listener"))
	if err != nil {
		t.Fatal(err)
	}
	if err := (Process{Listener: file}).Run(t.Context()); !errors.Is(err, ErrAlone) {
		t.Errorf("got %v", err)
	}
}
