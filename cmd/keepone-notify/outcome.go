package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// recorder remembers how the newest request ended.
type recorder struct {
	next   http.RoundTripper
	mu     sync.Mutex
	calls  int
	status int
	body   []byte
	err    error
}

// maxBody limits the body of a response, because the library would read all of it.
const maxBody = 64 << 10

// RoundTrip implements http.RoundTripper. A redirect is an error: the message would be lost on the
// way, because a POST becomes a GET.
func (r *recorder) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := r.next.RoundTrip(req)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls++
	r.status = 0
	r.body = nil
	r.err = err
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	r.status = resp.StatusCode
	r.body, r.err = io.ReadAll(io.LimitReader(resp.Body, maxBody))
	if resp.StatusCode >= 300 && resp.StatusCode < 400 {
		r.err = notify.ErrRedirect
	}
	if r.err != nil {
		return nil, r.err
	}
	resp.Body = io.NopCloser(bytes.NewReader(r.body))
	return resp, nil
}

// failure returns why a message was not accepted. err is the library's error.
func (r *recorder) failure(err error, u *url.URL) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	detail := ""
	if text := harmless(serverText(r.body), u); text != "" {
		detail = ": " + text
	}
	switch {
	case r.err != nil:
		return notify.ConnectionFailure(r.err)
	case r.status == http.StatusUnauthorized || r.status == http.StatusForbidden:
		return fmt.Sprintf("the server refused the token or password (%d)%s", r.status, detail)
	case r.status >= http.StatusMultipleChoices:
		return fmt.Sprintf("the server responded with %d %s%s", r.status, http.StatusText(r.status), detail)
	case err != nil && r.status != 0:
		return "the server did not accept the message" + detail
	case r.calls == 0:
		return "the message could not be sent"
	}
	return ""
}

// serverText returns the reason in a server's response.
func serverText(body []byte) string {
	var answer map[string]any
	if json.Unmarshal(body, &answer) != nil {
		return ""
	}
	for _, key := range []string{"errorDescription", "description", "error"} {
		if text, ok := answer[key].(string); ok && text != "" {
			return text
		}
	}
	return ""
}

// harmless returns a server's text, or "" if it may contain a part of the URL.
func harmless(text string, u *url.URL) string {
	const part, most = 5, 120
	password, _ := u.User.Password()
	lower := strings.ToLower(text)
	for _, secret := range []string{u.User.Username(), password, u.Path, u.RawQuery, u.Query().Encode()} {
		secret = strings.ToLower(secret)
		for i := 0; i+part <= len(secret); i++ {
			if strings.Contains(lower, secret[i:i+part]) {
				return ""
			}
		}
	}
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r <= ' ' || r == 0x7f }), " ")
	return core.Truncate(text, most)
}
