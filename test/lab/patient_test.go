package lab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestProbedConnectionWaitsForASlowFrontEnd(t *testing.T) {
	for commit, want := range map[time.Duration]error{3 * callBound: nil, 2 * lateAnswerBound: os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			received := make(chan []byte)
			go func() {
				text, _ := io.ReadAll(server)
				received <- text
			}()
			response := time.AfterFunc(commit, func() { fmt.Fprintln(server, "ok 7") })
			defer response.Stop()

			probed := &probedConn{Conn: client}
			conn := &recordConn{probed, bufio.NewReader(probed), lateAnswerBound}
			if err := conn.append(7); !errors.Is(err, want) {
				t.Errorf("a commit of %s: got %v, want %v", commit, err, want)
			}
			conn.close()
			if text := <-received; len(text) <= len("append 7\n") {
				t.Errorf("the connection was not probed: %q", text)
			}
		})
	}
}
