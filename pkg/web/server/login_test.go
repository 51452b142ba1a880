package server

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestCookieIsWorthlessAfterTheLogout(t *testing.T) {
	s := newSite(t)
	c := s.browser("127.0.0.1")
	answer, _ := s.ask(c, "/login", url.Values{"token": {"ann"}})
	old := cookieName + "=" + answer.Cookies()[0].Value
	if answer, _ := s.ask(s.browser("127.0.0.2"), "/", nil, "Cookie", old); answer.StatusCode != http.StatusOK {
		t.Fatalf("before the logout: %s", answer.Status)
	}
	s.ask(c, "/logout", url.Values{})
	if answer, _ := s.ask(s.browser("127.0.0.2"), "/", nil, "Cookie", old); answer.StatusCode != http.StatusUnauthorized {
		t.Errorf("after the logout: %s", answer.Status)
	}
}

func TestFailedLogoutIsReported(t *testing.T) {
	s := newSite(t)
	c := s.logIn("127.0.0.1", "ann")
	s.daemon.change(func() { s.daemon.refusesLogout = errors.New("no response") })
	if _, text := s.ask(c, "/logout", url.Values{}); !strings.Contains(text, "You may still be logged in on the other nodes") {
		t.Error(text)
	}
	if answer, _ := s.ask(c, "/", nil); answer.StatusCode != http.StatusUnauthorized {
		t.Errorf("the browser still has its cookie: %s", answer.Status)
	}
}

func TestTokenInACookieIsReplacedByASession(t *testing.T) {
	s := newSite(t)
	answer, _ := s.ask(s.browser("127.0.0.1"), "/", nil, "Cookie", cookieName+"=bob")
	if cookies := answer.Cookies(); answer.StatusCode != http.StatusOK || len(cookies) != 1 || cookies[0].Value != "bob.1" {
		t.Errorf("%s, %v", answer.Status, cookies)
	}
}

func TestEndedSessionDoesNotBlockALogin(t *testing.T) {
	s := newSite(t)
	ann := s.logIn("127.0.0.1", "ann")
	s.daemon.change(func() { s.daemon.revoked = true })
	s.server.failedLogins.checkAgain()
	for range 3 * maxFailedFrom {
		if _, text := s.ask(ann, "/", nil); !strings.Contains(text, "This token is not valid.") {
			t.Fatal(text)
		}
	}
	s.logIn("127.0.0.1", "bob")
}
