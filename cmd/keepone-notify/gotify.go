package main

import (
	"errors"
	"net/http"
	"net/url"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/gotify"

	"github.com/keepone-ha/keepone/pkg/notify"
)

// readGotify parses a URL. Only the server knows which tokens are valid.
func readGotify(u *url.URL) (gotify.Config, error) {
	var c gotify.Config
	if err := c.SetURL(u); err != nil {
		return c, err
	}
	if c.Token == "" {
		return c, errors.New("no token")
	}
	return c, nil
}

// sendGotify does not use the library, which refuses the tokens of Gotify 3.
func sendGotify(u *url.URL, o notify.Order) error {
	c, err := readGotify(u)
	if err != nil {
		return err
	}
	endpoint := url.URL{Scheme: "https", Host: c.Host, Path: c.Path}
	if c.DisableTLS {
		endpoint.Scheme = "http"
	}
	message := map[string]any{"title": o.Title, "message": o.Text, "priority": levels(o.Severity, 3, 5, 8)}
	var created struct{ ID int }
	return callJSON(http.MethodPost, endpoint.JoinPath("message").String(), http.Header{"X-Gotify-Key": {c.Token}}, message, &created)
}
