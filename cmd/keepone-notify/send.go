package main

import (
	"fmt"
	"net/http"

	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/keepone-ha/keepone/pkg/notify"
)

// send sends a message, and returns why the target did not accept it.
func send(order notify.Order) (failure string) {
	t, problem := readTarget(order.URL)
	if problem != "" {
		return "its url is wrong: " + problem
	}
	// All services use this transport: their own errors contain the URL, and some report
	// success without a response.
	seen := &recorder{next: http.DefaultTransport}
	http.DefaultTransport = seen
	defer func() {
		http.DefaultTransport = seen.next
		if recover() != nil {
			failure = "the message could not be sent"
		}
	}()
	err := t.send(order)
	if t.url.Scheme == "smtp" {
		return mailFailure(err, t.url)
	}
	return seen.failure(err, t.url)
}

func (t target) send(order notify.Order) error {
	if t.deliver != nil {
		return t.deliver(t.url, order)
	}
	service := t.open()
	if err := service.Initialize(t.url, nil); err != nil {
		return fmt.Errorf("open: %w", err)
	}
	if own, ok := service.(interface{ GetHTTPClient() *http.Client }); ok {
		own.GetHTTPClient().Transport = nil // the library's transport ignores the proxy of the environment
	}
	params, text := types.Params{}, order.Text
	if t.params != nil {
		params = t.params(order)
	}
	if t.text != nil {
		text = t.text(order)
	}
	return service.Send(text, &params)
}
