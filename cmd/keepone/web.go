package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/config"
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
	ask, role := web.AddToken{}, ""
	lasts := days(90 * day)
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Create a token for a person or a display", Args: cobra.ExactArgs(1),
		Long: "With the role view, the token shows the web page. With operate, its owner can also move services, drain nodes, and start maintenance mode and drills. " +
			"The history shows NAME for what the owner does.\n\n" +
			"The token is shown once. It is valid on every node.",
		Example: "keepone web token add ann --role operate\nkeepone web token add office-display --for 365d",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ask.Name, ask.Role, ask.For = args[0], web.Role(role), time.Duration(lasts)
		var made web.TokenMade
		if err := c.CallAndFollow(cmd.Context(), web.MethodAddToken, ask, &made); err != nil {
			return err
		}
		c.Printf("%s\n", made.Token)
		c.Notice("%s can log in with this token for %s. It can't be shown again.", ask.Name, lasts.String())
		return nil
	}
	cmd.Flags().StringVar(&role, "role", string(web.RoleView), "`name` of the role: view or operate")
	cmd.Flags().Var(&lasts, "for", "`duration` after which the token expires")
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

const day = 24 * time.Hour

// days is the value of an option: a duration that may begin with a number of days, such as 90d or
// 1d12h.
type days time.Duration

// Set implements pflag.Value.
func (d *days) Set(text string) error {
	const most = 36500
	count, rest, has := strings.Cut(text, "d")
	if !has {
		count, rest = "0", text
	}
	n, err := strconv.ParseUint(count, 10, 32)
	var more time.Duration
	if err == nil && rest != "" {
		more, err = time.ParseDuration(rest)
	}
	if err != nil || n > most || more < 0 {
		return errors.New("it must be a duration such as 90d or 12h")
	}
	*d = days(time.Duration(n)*day + more)
	return nil
}

// String implements pflag.Value.
func (d *days) String() string {
	whole, rest := time.Duration(*d)/day, time.Duration(*d)%day
	switch {
	case rest == 0:
		return fmt.Sprintf("%dd", whole)
	case whole == 0:
		return config.FormatDuration(rest)
	}
	return fmt.Sprintf("%dd%s", whole, config.FormatDuration(rest))
}

// Type implements pflag.Value.
func (*days) Type() string { return "duration" }
