package notify

import "github.com/keepone-ha/keepone/pkg/core"

// Order is what keepone-notify reads from its standard input. It sends the message, or checks the
// URL if it runs with the argument "check".
type Order struct {
	URL      string        `json:"url"`
	Title    string        `json:"title,omitempty"`
	Text     string        `json:"text,omitempty"`
	Severity core.Severity `json:"severity,omitempty"`
	Event    uint64        `json:"event,omitempty"` // equal if a message is repeated
}

// Outcome is what keepone-notify prints. Error is empty if the target accepted the message, or if
// the URL is valid. It contains no part of the URL.
type Outcome struct {
	Error string `json:"error"`
}
