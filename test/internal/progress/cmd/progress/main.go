// Command progress gives test/run.sh access to the record of passed tests. It runs in the root of
// the checkout:
//
//	progress fingerprint        print the fingerprint of the code
//	progress passed CODE NAME   exit with 0 if the test has passed on that code, and with 1 if not
//	progress record CODE NAME   record that the test has passed
//
// The exit code after an error is 2.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/keepone-ha/keepone/test/internal/progress"
)

var errNotPassed = errors.New("the test has not passed")

func main() {
	err := run(os.Args[1:], os.Stdout)
	if errors.Is(err, errNotPassed) {
		os.Exit(1)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "progress:", err)
		os.Exit(2)
	}
}

func run(args []string, out io.Writer) error {
	switch {
	case len(args) == 1 && args[0] == "fingerprint":
		code, err := progress.Fingerprint(".")
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(out, code)
		return err
	case len(args) == 3 && args[0] == "passed":
		entries, err := progress.Log{Root: ".", Code: args[1]}.Read()
		if err != nil {
			return err
		}
		if entries[args[2]].Last != progress.Passed {
			return errNotPassed
		}
		return nil
	case len(args) == 3 && args[0] == "record":
		return progress.Log{Root: ".", Code: args[1]}.Record(args[2], progress.Passed)
	}
	return errors.New("usage: progress fingerprint | passed CODE NAME | record CODE NAME")
}
