package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/textproto"
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"
	"github.com/wneessen/go-mail"

	"github.com/keepone-ha/keepone/pkg/notify"
)

var errAddress = errors.New("\"from\" or \"to\" is not a mail address with a domain")

// compose returns the settings of a URL, and a mail with all the headers that strict servers require.
func compose(u *url.URL, o notify.Order) (*smtp.Config, *mail.Msg, error) {
	var service smtp.Service
	err := service.Initialize(u, nil)
	if errors.Is(err, smtp.ErrInvalidAddress) {
		return nil, nil, errAddress
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read url: %w", err)
	}
	c := service.Config
	m := mail.NewMsg()
	if errors.Join(m.FromFormat(c.FromName, c.FromAddress), m.To(c.ToAddresses...)) != nil {
		return nil, nil, errAddress
	}
	m.Subject(strings.Join(strings.Fields(o.Title), " "))
	m.SetMessageIDWithValue(identify(u, o) + "@" + fullHostName(c))
	m.SetDate()
	m.SetUserAgent("keepone")
	m.SetGenHeader("Auto-Submitted", "auto-generated") // no vacation replies
	m.SetBodyString(mail.TypeTextPlain, o.Text+"\n")
	return c, m, nil
}

func sendMail(u *url.URL, o notify.Order) error {
	c, m, err := compose(u, o)
	if err != nil {
		return err
	}
	client, err := mail.NewClient(c.Host, append(security(c), mail.WithPort(int(c.Port)), mail.WithHELO(fullHostName(c)), mail.WithTimeout(c.Timeout), mail.WithoutNoop(), mail.WithoutRset())...)
	if err != nil {
		return fmt.Errorf("read url: %w", err)
	}
	session, err := client.DialToSMTPClientWithContext(context.Background())
	if err != nil {
		return err
	}
	defer func() { // the server has accepted the mail by then
		_ = client.CloseWithSMTPClient(session)
		_ = session.Close() // the library leaves the connection open if the server refuses QUIT
	}()
	return client.SendWithSMTPClient(session, m)
}

// fullHostName returns the name for the SMTP greeting. Servers refuse a name without a domain, so a short
// name gets the domain of the sender.
func fullHostName(c *smtp.Config) string {
	if c.ClientHost != "" && c.ClientHost != "localhost" && c.ClientHost != "auto" {
		return c.ClientHost
	}
	name, _ := os.Hostname()
	name = cmp.Or(name, "keepone")
	if strings.Contains(name, ".") {
		return name
	}
	return name + "." + c.FromAddress[strings.LastIndex(c.FromAddress, "@")+1:]
}

// security returns the options for encryption and login.
func security(c *smtp.Config) []mail.Option {
	const implicitPort = 465
	options := []mail.Option{mail.WithTLSPolicy(mail.TLSOpportunistic), mail.WithUsername(c.Username), mail.WithPassword(c.Password)}
	switch {
	case c.Encryption == smtp.EncMethods.ImplicitTLS, c.Encryption == smtp.EncMethods.Auto && c.Port == implicitPort:
		options = append(options, mail.WithSSL())
	case !c.UseStartTLS:
		options = append(options, mail.WithTLSPolicy(mail.NoTLS))
	case c.RequireStartTLS:
		options = append(options, mail.WithTLSPolicy(mail.TLSMandatory))
	}
	switch {
	case c.Auth == smtp.AuthTypes.None:
	case c.Auth == smtp.AuthTypes.CRAMMD5:
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthCramMD5))
	case c.Auth == smtp.AuthTypes.OAuth2:
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthXOAUTH2))
	default:
		options = append(options, mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin))
	}
	return options
}

// refusal matches a server's response in an error of the library, which does not wrap it.
var refusal = regexp.MustCompile(`: ([45]\d\d) "?(.*?)"?(, affected |$)`)

// mailFailure describes an error of sendMail.
func mailFailure(err error, u *url.URL) string {
	if err == nil {
		return ""
	}
	var answer *textproto.Error
	var failed *mail.SendError
	if errors.As(err, &failed) && failed.ErrorCode() != 0 {
		answer = &textproto.Error{Code: failed.ErrorCode()}
		if found := refusal.FindStringSubmatch(failed.Error()); found != nil {
			answer.Msg = found[2]
		}
	}
	switch text := err.Error(); {
	case answer != nil || errors.As(err, &answer):
		detail := harmless(answer.Msg, u)
		if detail != "" {
			detail = ": " + detail
		}
		if answer.Code == 534 || answer.Code == 535 {
			return fmt.Sprintf("the mail server refused user or password (%d)%s", answer.Code, detail)
		}
		return fmt.Sprintf("the mail server responded with %d%s", answer.Code, detail)
	case strings.Contains(text, "unencrypted connection"):
		return "the mail server offers no encryption, and the password is not sent without it"
	case strings.Contains(text, "does not support STARTTLS"):
		return "the mail server offers no encryption, which its url requires"
	case strings.Contains(text, "does not support SMTP AUTH") || errors.Is(err, mail.ErrNoSupportedAuthDiscovered):
		return "the mail server does not support authentication on this port"
	}
	return notify.ConnectionFailure(err)
}
