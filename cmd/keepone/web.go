package main

import (
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/web"
)

func webCommand(c *console.Console) *cobra.Command {
	cmd := commandGroup("web", "Give people access to the web page", "keepone web token add ann", webTokenCommand(c), webCACommand(c))
	cmd.Long = "The web page is off until node.toml has `listen` in [web]. /usr/share/doc/keepone/web.md.gz explains it."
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
		Use: "add NAME", Short: "Create a token for a person or a display", Args: cobra.ExactArgs(1),
		Long: "With the role view, the token shows the web page. With operate, its owner can also move services, drain nodes, and start maintenance mode and drills. " +
			"The history shows NAME for what the owner does.\n\n" +
			"The token is shown once. It is valid on every node.",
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
		Use: "list", Short: "List the tokens, without their secrets", Example: "keepone web token list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		var found web.Tokens
		err := c.Query(cmd.Context(), web.MethodListTokens, struct{}{}, &found)
		all := web.NewTokenList(found, time.Now())
		return result{value: all, text: func(w io.Writer, s terminal.Style) error { return web.TokensText(w, all, s) }}, err
	})
}

func webTokenRevokeCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke NAME", Short: "Revoke a token", Args: cobra.ExactArgs(1),
		Long: "Pages that are open with the token end within seconds. Requests that were made with it continue.", Example: "keepone web token revoke ann",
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
		Use: "ca", Short: "Print the certificate that browsers have to trust", Args: cobra.NoArgs,
		Long: "Browsers warn about the web page until they trust this certificate, unless node.toml names certificate files for the page. " +
			"It is the same on every node. It can only certify private addresses and names such as n1.lan.",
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
