// Command apidiff fails if a Go program that compiles with the packages below pkg/ of the baseline
// commit might not compile with those of the checkout. `make apidiff` runs it.
//
// It leaves out internal packages and packages that only serve tests. It leaves out the packages that
// need the headers of Ceph or LXC too, unless -ceph names go-ceph's build tag.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
)

const advice = `Programs that import these packages would not compile, or would behave differently.
  - For a name that was renamed or moved, keep an alias in the package's deprecated.go.
  - For a signature, field or method that changed, restore it and add the new one under another name.
  - For a constant whose value is expected to change, add it to tools/apidiff/scope.go with the reason.`

func main() {
	c := comparison{variable: variableConstants}
	flag.StringVar(&c.checkout, "checkout", "..", "top `directory` of the checkout")
	flag.StringVar(&c.cephTag, "ceph", "", "go-ceph's build `tag`; includes the packages that bind Ceph and LXC")
	flag.StringVar(&c.commit, "baseline", "", "`commit` of the newest release, whose exported names include those of the earlier ones")
	flag.Parse()
	if c.commit == "" {
		fmt.Fprintln(os.Stderr, "apidiff: -baseline is missing: run `make apidiff`")
		os.Exit(2)
	}
	if err := run(c, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(1)
	}
}

var errIncompatible = errors.New("incompatible change of the exported Go API")

func run(c comparison, out io.Writer) error {
	if reason := c.missingBaseline(); reason != "" {
		fmt.Fprintf(out, "apidiff: skipped, because %s\n", reason)
		return nil
	}
	changes, err := c.incompatibleChanges()
	if err != nil {
		return err
	}
	if len(changes) == 0 {
		return nil
	}
	for _, change := range changes {
		fmt.Fprintln(out, change)
	}
	return fmt.Errorf("%w since commit %s.\n%s", errIncompatible, c.commit, advice)
}
