package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/cluster/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

func secretCommand(c *console.Console) *cobra.Command {
	return commandGroup("secret", "Change passwords in the cluster document", "keepone secret set n1", secretSetCommand(c))
}

func secretSetCommand(c *console.Console) *cobra.Command {
	var service, user string
	cmd := &cobra.Command{
		Use: "set NODE...", Short: "Change the password of BMCs or of a service's probes", Args: cobra.ArbitraryArgs, Annotations: map[string]string{acceptsHosts: "yes"},
		Long: "First change the password on the BMC itself. The command asks for the new password, or reads it from standard input. " +
			"keepone seals it and uses it at once. Nothing is restarted.\n\n" +
			"NODE may also be a [[host]] of the cluster document. With --service it changes the password with which the service's probes log in.",
		Example: "keepone secret set n1 n2\nkeepone secret set --service one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var owners []config.PasswordOwner
		for _, name := range args {
			owners = append(owners, config.PasswordOwner{Node: core.NodeName(name)})
		}
		if service != "" {
			owners = append(owners, config.PasswordOwner{Service: core.ServiceName(service), User: user})
		}
		if len(owners) == 0 || service != "" && len(args) > 0 {
			return console.WrongUsage(errors.New("give the nodes whose BMCs have this password, or --service SERVICE"))
		}
		return setPassword(cmd.Context(), c, owners)
	}
	cmd.Flags().StringVar(&service, "service", "", "change the password of this `service`'s probes")
	cmd.Flags().StringVar(&user, "user", "", "with --service: only change probes that log in as this `user`")
	return cmd
}

func setPassword(ctx context.Context, c *console.Console, owners []config.PasswordOwner) error {
	var have core.Document
	if err := c.Query(ctx, op.MethodConfig, struct{}{}, &have); err != nil {
		return err
	}
	replaced := func(password string) (text string, err error) {
		text = have.Text
		for _, of := range owners {
			if text, err = config.SetPassword(text, of, password); err != nil {
				return "", fmt.Errorf("%w: %w", console.ErrRefused, err)
			}
		}
		return text, nil
	}
	if _, err := replaced("?"); err != nil { // before the operator types a password
		return err
	}
	password, err := newPassword(ctx, c, owners)
	if err != nil {
		return err
	}
	text, err := replaced(password)
	if err != nil {
		return err
	}
	var applied op.Changes
	request := op.Config{Text: text, File: "cluster document", Expect: have.Version}
	if err := c.CallAndFollow(ctx, op.MethodConfigApply, request, &applied); err != nil {
		return err
	}
	next := "To test the new password, run `keepone fence check`."
	if owners[0].Service != "" {
		next = "The next probe uses the new password."
	}
	c.Printf("Done: the cluster document is version %d. %s\n", applied.Version, next)
	return nil
}

// newPassword asks for a password. At a terminal it asks twice, because the input is not shown.
func newPassword(ctx context.Context, c *console.Console, owners []config.PasswordOwner) (string, error) {
	var whose []string
	for _, of := range owners {
		whose = append(whose, of.String())
	}
	password, err := c.ReadSecret(ctx, "New password of "+strings.Join(whose, ", ")+": ")
	if err != nil {
		return "", err
	}
	if password == "" || strings.HasPrefix(password, config.SealedPrefix) {
		return "", fmt.Errorf("%w: the password must not be empty or begin with %s", console.ErrNotConfirmed, config.SealedPrefix)
	}
	if !c.IsTerminal() {
		return password, nil
	}
	again, err := c.ReadSecret(ctx, "Repeat it: ")
	if err == nil && again != password {
		err = fmt.Errorf("%w: the two passwords differ", console.ErrNotConfirmed)
	}
	return password, err
}
