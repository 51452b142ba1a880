package console

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
)

// RunsElsewhere returns the refusal of a command that needs the container of a service on this node. It names the same command
// on the service's holder. args are the arguments of keepone.
func RunsElsewhere(ctx context.Context, c *Console, here core.NodeName, service core.ServiceName, args []string) error {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	state := snapshot.State
	if state.Spec.Service(service) == nil {
		return WrongUsage(fmt.Errorf("there is no service %q: `keepone service list` shows them", service))
	}
	grant := state.Services[service].Grant
	switch {
	case grant == nil:
		return fmt.Errorf("%w: %s runs on no node. `keepone status` shows why", ErrRefused, service)
	case grant.Node == here:
		return fmt.Errorf("%w: the container of %s is not running here now. `keepone status` shows why", ErrRefused, service)
	}
	address := string(grant.Node)
	if holder := state.Spec.Node(grant.Node); holder != nil && len(holder.Links) > 0 {
		address = holder.Links[0].String()
	}
	login, program := "root@"+address, []string{"keepone"}
	if user := os.Getenv("SUDO_USER"); user != "" && user != "root" {
		login, program = user+"@"+address, []string{"sudo", "keepone"}
	}
	there := readableLine(append(program, args...)...)
	c.Printf("%s\n", readableLine("ssh", "-t", login, there))
	return fmt.Errorf("%w: %s runs on %s. The command above gets you there", ErrRefused, service, grant.Node)
}

// plainWord matches the arguments that a shell leaves as they are.
var plainWord = regexp.MustCompile(`^[\w@%+:,./-]+$`)

// readableLine returns a command line for a person, with quotes only where the shell needs them.
func readableLine(argv ...string) string {
	words := make([]string, len(argv))
	for i, word := range argv {
		words[i] = word
		if !plainWord.MatchString(word) {
			words[i] = shell.Quote(word)
		}
	}
	return strings.Join(words, " ")
}
