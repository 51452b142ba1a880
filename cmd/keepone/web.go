package main

import (
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/web"
)

func webCommand(c *console.Console) *cobra.Command {
	cmd := commandGroup("web", "Manage access to the web page", "keepone web token add ann", webTokenCommand(c), webCACommand(c))
	cmd.Long = "The web page is disabled until you set `listen` under [web] in node.toml. /usr/share/doc/keepone/how-to/web.md " +
		"explains how."
	return cmd
}

func webTokenCommand(c *console.Console) *cobra.Command {
	return commandGroup("token", "Create, list and revoke tokens for the web page", "keepone web token list",
		webTokenAddCommand(c), webTokenListCommand(c), webTokenRevokeCommand(c))
}

func webTokenAddCommand(c *console.Console) *cobra.Command {
	const defaultLifetime = 90 * 24 * time.Hour
	var request web.AddToken
	var role string
	cmd := &cobra.Command{
		Use:   "add NAME",
		Short: "Create a token for a person or a wall display",
		Long: "A token with the role view can see the web page. With the role operate, its owner can also move services, drain nodes, " +
			"and start maintenance mode and drills. The history records these actions under NAME.\n\n" +
			"The token is shown only once. It is valid on every node.",
		Args:    cobra.ExactArgs(1),
		Example: "keepone web token add ann --role operate\nkeepone web token add office-display --for 365d",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if request.For < 0 {
			return console.WrongUsage(errors.New("--for can't be negative"))
		}
		request.Name = args[0]
		request.Role = web.Role(role)
		var made web.TokenMade
		if err := c.CallAndFollow(cmd.Context(), web.MethodAddToken, request, &made); err != nil {
			return err
		}
		c.Printf("%s\n", made.Token)
		c.Notice("%s can log in with this token for %s. It can't be shown again.", request.Name, terminal.ExactDuration(request.For))
		return nil
	}
	cmd.Flags().StringVar(&role, "role", string(web.RoleView), "`name` of the role: view or operate")
	completeFlag(cmd, "role", oneOf(string(web.RoleView), string(web.RoleOperate)))
	durationFlag(cmd, &request.For, "for", defaultLifetime, "`duration` after which the token expires")
	return cmd
}

func webTokenListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use:     "list",
		Short:   "List the tokens, without their secrets",
		Example: "keepone web token list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		var found web.Tokens
		err := c.Query(cmd.Context(), web.MethodListTokens, struct{}{}, &found)
		all := web.NewTokenList(found, time.Now())
		return result{value: all, text: func(w io.Writer, s terminal.Style) error { return web.TokensText(w, all, s) }}, err
	})
}

func webTokenRevokeCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "revoke NAME",
		Short:             "Revoke a token",
		Long:              "Open pages that use the token lose access within seconds. Requests that were already made with it continue.",
		Args:              cobra.ExactArgs(1),
		Example:           "keepone web token revoke ann",
		ValidArgsFunction: completeArguments(c, tokenNames),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.CallAndFollow(cmd.Context(), web.MethodRevokeToken, web.RevokeToken{Name: args[0]}, nil); err != nil {
			return err
		}
		c.Printf("Done: the token of %s is revoked.\n", args[0])
		return nil
	}
	return cmd
}

func webCACommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Print the CA certificate that browsers need to trust",
		Long: "Browsers show a warning for the web page until they trust this certificate, unless node.toml specifies your own " +
			"certificate files. The CA is the same on every node. It can only certify private addresses, and names such as n1.lan.",
		Args:    cobra.NoArgs,
		Example: "keepone web ca > keepone.crt",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var ca web.CA
		if err := c.Query(cmd.Context(), web.MethodCA, struct{}{}, &ca); err != nil {
			return err
		}
		c.Printf("%s", ca.PEM)
		return nil
	}
	return cmd
}
