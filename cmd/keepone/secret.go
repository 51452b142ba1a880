package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

func secretCommand(c *console.Console) *cobra.Command {
	return commandGroup("secret", "Change passwords in the cluster document", "keepone secret set n1", secretSetCommand(c))
}

func secretSetCommand(c *console.Console) *cobra.Command {
	var service, user string
	cmd := &cobra.Command{
		Use:   "set NODE...",
		Short: "Change the password of BMCs or of a service's probes",
		Long: "Change the password on the BMC itself first. The command prompts for the new password, or reads it from standard " +
			"input. keepone seals it and uses it immediately. Nothing is restarted.\n\n" +
			"NODE may also be a standalone host: a [[host]] in the cluster document. With --service the command changes the " +
			"password that the service's probes use to log in.",
		Args:        cobra.ArbitraryArgs,
		Annotations: map[string]string{acceptsHosts: "yes"},
		Example:     "keepone secret set n1 n2\nkeepone secret set --service one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var owners []config.PasswordOwner
		for _, name := range args {
			owners = append(owners, config.PasswordOwner{Node: core.NodeName(name)})
		}
		if service != "" {
			owners = append(owners, config.PasswordOwner{Service: core.ServiceName(service), User: user})
		}
		hasBoth := service != "" && len(args) > 0
		if len(owners) == 0 || hasBoth {
			return console.WrongUsage(errors.New("specify either the nodes whose BMCs have this password, or --service SERVICE"))
		}
		return setPassword(cmd.Context(), c, owners)
	}
	cmd.Flags().StringVar(&service, "service", "", "change the password of this `service`'s probes")
	cmd.Flags().StringVar(&user, "user", "", "with --service: only change probes that log in as this `user`")
	return cmd
}

func setPassword(ctx context.Context, c *console.Console, owners []config.PasswordOwner) error {
	var document core.Document
	if err := c.Query(ctx, api.MethodConfig, struct{}{}, &document); err != nil {
		return err
	}
	withPassword := func(password string) (text string, err error) {
		text = document.Text
		for _, owner := range owners {
			if text, err = config.SetPassword(text, owner, password); err != nil {
				return "", fmt.Errorf("%w: %w", console.ErrRefused, err)
			}
		}
		return text, nil
	}
	if _, err := withPassword("?"); err != nil { // fail before the operator types the password
		return err
	}
	password, err := newPassword(ctx, c, owners)
	if err != nil {
		return err
	}
	text, err := withPassword(password)
	if err != nil {
		return err
	}
	var applied api.Changes
	request := api.Config{Text: text, File: "cluster document", Expect: document.Version}
	if err := c.CallAndFollow(ctx, api.MethodConfigApply, request, &applied); err != nil {
		return err
	}
	next := "To test the new password, run `keepone fence check`."
	if owners[0].Service != "" {
		next = "The next probe uses the new password."
	}
	c.Printf("Done: the cluster document is version %d. %s\n", applied.Version, next)
	return nil
}

// newPassword prompts for a password. On a terminal it prompts twice, because the input is not shown.
func newPassword(ctx context.Context, c *console.Console, owners []config.PasswordOwner) (string, error) {
	var names []string
	for _, owner := range owners {
		names = append(names, owner.String())
	}
	password, err := c.ReadSecret(ctx, "New password of "+strings.Join(names, ", ")+": ")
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
