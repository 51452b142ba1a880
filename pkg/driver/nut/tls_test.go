package nut

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
)

func TestPasswordIsNotSentAfterAFailedHandshake(t *testing.T) {
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	received := make(chan []byte, 1)
	go func() {
		defer close(received)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		lines := bufio.NewReader(conn)
		first, _ := lines.ReadBytes('\n')
		fmt.Fprint(conn, "OK STARTTLS\n")
		_, _ = lines.Peek(1)
		fmt.Fprint(conn, "OK\nOK\nOK\nOK\n")
		rest, _ := io.ReadAll(lines)
		received <- append(first, rest...)
	}()
	err = CutAndReturn(t.Context(), l.Addr().String(), "u", "keepone", "Passw0rd")
	if text := string(<-received); err == nil || !strings.Contains(err.Error(), "handshake fails") || strings.Contains(text, "Passw0rd") {
		t.Errorf("%v, and upsd has received %q", err, text)
	}
}
