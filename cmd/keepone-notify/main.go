// Command keepone-notify sends one message to a target of notifications, or checks the URL of one.
// Each run is a separate process, because the timeouts of the library for the targets are not
// reliable. keeponed starts it. URL and message come through standard input, where no other user can
// see them.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/notify"
)

const (
	// sendTimeout is less than the time after which keeponed kills this process.
	sendTimeout = 25 * time.Second
	nice        = 10 // heartbeats and leases have priority
)

func main() {
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, nice)
	err := dropRoot()
	if err == nil {
		err = run(os.Args[1:], os.Stdin, os.Stdout, sendTimeout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "keepone-notify:", err)
		os.Exit(2)
	}
}

// run carries out one order, and prints the outcome. It returns an error only for incorrect usage.
func run(args []string, in io.Reader, out io.Writer, limit time.Duration) error {
	if len(args) == 0 || (args[0] != "send" && args[0] != "check") {
		return fmt.Errorf("usage: keepone-notify send|check, with a request as JSON on standard input. `keepone notify test` sends a message")
	}
	var order notify.Order
	if err := json.NewDecoder(in).Decode(&order); err != nil {
		return fmt.Errorf("read request: not valid JSON")
	}
	outcome := make(chan string, 1)
	go func() {
		if args[0] == "check" {
			outcome <- check(order.URL)
			return
		}
		outcome <- send(order)
	}()
	answer := notify.Outcome{Error: fmt.Sprintf("no response within %s", limit)}
	select {
	case answer.Error = <-outcome:
	case <-time.After(limit): // the exit of this process also stops the library
	}
	return json.NewEncoder(out).Encode(answer)
}
