package main

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"mime"
	"net/url"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/matrix"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/slack"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/telegram"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ntfy"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/specialized/generic"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// kind is one kind of target.
type kind struct {
	example string
	// check parses a URL without a connection. It is the code with which a message begins, so that a URL that passes can be used.
	check func(*url.URL) error
	open  func() types.Service
	// deliver sends without the library, which then only parses the URL.
	deliver func(*url.URL, notify.Order) error
	// single lists options that must have one value, each with its names. The last name is that of the
	// documentation. With several recipients the library reports a failure if one of them refuses a
	// message, and the others would get each repetition.
	single [][]string
	// ignored lists options that would make the target interpret untrusted names and reasons as markup,
	// a template or a file.
	ignored  []string
	password bool // the URL must have one
	// params are the values that change with each message, and text is the text as the kind needs
	// it.
	params func(notify.Order) types.Params
	text   func(notify.Order) string
}

// levels returns the value for a severity.
func levels[T any](of core.Severity, info, warning, critical T) T {
	switch of {
	case core.SeverityCritical:
		return critical
	case core.SeverityWarning:
		return warning
	case core.SeverityInfo:
	}
	return info
}

var kinds = map[string]kind{
	"ntfy": {
		example: "ntfy://:TOKEN@ntfy.example.org/TOPIC",
		check:   func(u *url.URL) error { return (&ntfy.Config{}).SetURL(u) },
		open:    func() types.Service { return &ntfy.Service{} },
		ignored: []string{"filename"}, // the text would be an attachment
		params: func(o notify.Order) types.Params {
			return types.Params{"title": header(o.Title), "priority": levels(o.Severity, "default", "high", "max")}
		},
	},
	"gotify": {
		example: "gotify://gotify.example.org/TOKEN",
		check:   func(u *url.URL) error { _, err := readGotify(u); return err },
		deliver: sendGotify,
	},
	"matrix": {
		example: "matrix://:TOKEN@matrix.example.org/?rooms=!ROOM:example.org",
		check:   func(u *url.URL) error { return (&matrix.Config{}).SetURL(u) },
		deliver: sendMatrix,
		single:  [][]string{{"room", "rooms"}}, password: true,
	},
	"slack": {
		example: "slack://hook:AAAAAAAAA-BBBBBBBBB-CCCCCCCCCCCCCCCCCCCCCCCC@webhook",
		check:   func(u *url.URL) error { return (&slack.Config{}).SetURL(u) },
		open:    func() types.Service { return &slack.Service{} },
		params: func(o notify.Order) types.Params {
			return types.Params{"title": slackText.Replace(o.Title), "color": levels(o.Severity, "good", "warning", "danger")}
		},
		text: func(o notify.Order) string { return slackText.Replace(o.Text) },
	},
	"telegram": {
		example: "telegram://NUMBER:TOKEN@telegram?chats=CHAT",
		check:   func(u *url.URL) error { return (&telegram.Config{}).SetURL(u) },
		open:    func() types.Service { return &telegram.Service{} },
		single:  [][]string{{"channels", "chats"}},
		ignored: []string{"parsemode"},
		params:  func(o notify.Order) types.Params { return types.Params{"title": o.Title, "preview": "No"} },
	},
	"generic": {
		example: "generic+https://example.org/hook",
		check:   func(u *url.URL) error { return (&generic.Service{}).Initialize(u, nil) },
		open:    func() types.Service { return &generic.Service{} },
		ignored: []string{"template"}, // there is only JSON
		params: func(o notify.Order) types.Params {
			return types.Params{"title": o.Title, "severity": string(o.Severity), "event": fmt.Sprint(o.Event)}
		},
	},
	"smtp": {
		example: "smtp://USER:PASSWORD@mail.example.org:587/?from=keepone@example.org&to=anna@example.org",
		check:   func(u *url.URL) error { _, _, err := compose(u, notify.Order{}); return err },
		deliver: sendMail,
		single:  [][]string{{"fromaddress", "from"}, {"toaddresses", "to"}},
		ignored: []string{"usehtml"},
	},
}

// slackText replaces characters that would begin a link or mention users.
var slackText = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// identify returns an ID that is the same when a message is repeated to the same target, so that its server can
// drop the second one. A test message is never a repetition.
func identify(u *url.URL, o notify.Order) string {
	if o.Event == 0 {
		return "keepone." + rand.Text()
	}
	sum := sha256.Sum256(fmt.Append(nil, u.Host, u.RawQuery, o.Title, o.Text))
	return fmt.Sprintf("keepone.%d.%x", o.Event, sum[:12])
}

// header returns text that is valid in a header of HTTP and mail.
func header(text string) string {
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, text)
	return mime.QEncoding.Encode("utf-8", text)
}
