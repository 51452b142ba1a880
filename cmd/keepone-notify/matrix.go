package main

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/matrix"

	"github.com/keepone-ha/keepone/pkg/notify"
)

// matrixSession calls version 3 of the client-server API.
type matrixSession struct{ base, token string }

// matrixAnswer contains the fields of the responses that are needed here.
type matrixAnswer struct {
	Token string `json:"access_token"`
	Room  string `json:"room_id"`
	Event string `json:"event_id"`
}

// sendMatrix sends with PUT and a transaction ID, as the specification says. Only Synapse accepts a POST.
func sendMatrix(u *url.URL, o notify.Order) error {
	var c matrix.Config
	if err := c.SetURL(u); err != nil {
		return fmt.Errorf("read url: %w", err)
	}
	s := matrixSession{"https://" + c.Host + "/_matrix/client/v3/", c.Password}
	if c.DisableTLS {
		s.base = "http://" + c.Host + "/_matrix/client/v3/"
	}
	if c.User != "" {
		s.token = ""
		in, err := s.call(http.MethodPost, "login", map[string]any{
			"type": "m.login.password", "identifier": map[string]string{"type": "m.id.user", "user": c.User}, "password": c.Password,
			"device_id": "keepone", // otherwise each message would leave a device behind
		})
		if err != nil {
			return err
		}
		s.token = in.Token
	}
	joined, err := s.call(http.MethodPost, "join/"+url.PathEscape(c.Rooms[0]), struct{}{})
	if err != nil {
		return err
	}
	sent, err := s.call(http.MethodPut, "rooms/"+url.PathEscape(joined.Room)+"/send/m.room.message/"+identify(u, o),
		map[string]string{"msgtype": "m.text", "body": o.Title + "\n" + o.Text})
	if err == nil && sent.Event == "" {
		err = errRefused
	}
	return err
}

func (s matrixSession) call(method, path string, body any) (answer matrixAnswer, err error) {
	header := http.Header{}
	if s.token != "" {
		header.Set("Authorization", "Bearer "+s.token)
	}
	err = callJSON(method, s.base+path, header, body, &answer)
	return answer, err
}
