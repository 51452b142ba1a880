// Command keepone-notify sends one message to a target of notifications, or checks the URL of one.
// Each run is a process of its own, because the library for the targets has no time limits that
// hold. keeponed starts it. URL and message come through standard input, where no other user can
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
	// sendLimit is less than the time after which keeponed kills this process.
	sendLimit = 25 * time.Second
	nice      = 10 // heartbeats and leases go first
)

func main() {
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, nice)
	if err := run(os.Args[1:], os.Stdin, os.Stdout, sendLimit); err != nil {
		fmt.Fprintln(os.Stderr, "keepone-notify:", err)
		os.Exit(2)
	}
}

// run carries out one order, and prints the outcome. It returns an error only for incorrect usage.
func run(args []string, in io.Reader, out io.Writer, limit time.Duration) error {
	if len(args) == 0 || (args[0] != "send" && args[0] != "check") {
		return fmt.Errorf("usage: keepone-notify send|check, with an order as JSON on standard input. `keepone notify test` sends a message")
	}
	var order notify.Order
	if err := json.NewDecoder(in).Decode(&order); err != nil {
		return fmt.Errorf("read order: not valid JSON")
	}
	outcome := make(chan string, 1)
	go func() {
		if args[0] == "check" {
			outcome <- check(order.URL)
			return
		}
		outcome <- send(order)
	}()
	answer := notify.Outcome{Error: fmt.Sprintf("no answer within %s", limit)}
	select {
	case answer.Error = <-outcome:
	case <-time.After(limit): // this process ends, and the library with it
	}
	return json.NewEncoder(out).Encode(answer)
}
