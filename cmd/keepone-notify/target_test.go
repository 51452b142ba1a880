package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestTokenOfGotify3IsSent(t *testing.T) {
	const token = "gtfya.AAAAAAAAAABBBBBBBBBBCCCCCCCCCCDDDDDDDDDD_-1"
	address, last := serve(t, true, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"id": 1}`) })
	if failure := sendTo(t, "gotify://"+address+"/below/"+token+"?disabletls=yes"); failure != "" {
		t.Fatal(failure)
	}
	if last.header.Get("X-Gotify-Key") != token || last.path != "/below/message" {
		t.Errorf("the server got %+v", last)
	}
}

func TestRecipientThatPassesTheCheckGetsMail(t *testing.T) {
	address, mail := mailServer(t, map[string]string{"DATA": "354 go on", "QUIT": "221 bye"})
	url := "smtp://" + address + "/?from=keepone@example.org&to="
	if problem := check(url + "root"); !strings.Contains(problem, "is not a mail address") {
		t.Errorf("without a domain: %q", problem)
	}
	if failure := sendTo(t, url+"ops+cloud@example.org"); failure != "" || !strings.Contains(mail(), "RCPT TO:<ops+cloud@example.org>") {
		t.Errorf("with a plus: %q", failure)
	}
}
