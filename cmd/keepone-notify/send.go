package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
	params, text := types.Params{}, order.Text
	if t.params != nil {
		params = t.params(order)
	}
	if t.text != nil {
		text = t.text(order)
	}
	return service.Send(text, &params)
}

var errRefused = errors.New("the server refused the request")

// callJSON sends one request. The process's timeout applies, and the transport records why a request failed.
func callJSON(method, url string, header http.Header, body, answer any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(context.Background(), method, url, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header = header
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return errRefused
	}
	return json.NewDecoder(response.Body).Decode(answer)
}
