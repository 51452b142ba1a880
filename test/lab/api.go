package lab

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// maxResponse has room for the documents of an hour.
const maxResponse = 64 << 20

// AskVersion calls one.system.version once and returns the version.
func AskVersion(ctx context.Context, addr, session string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callBound)
	defer cancel()
	return CallOned(ctx, addr, session, "one.system.version")
}

// CallOned calls a method of the front-end's API, as OpenNebula's own tools do. Arguments are strings,
// integers and booleans.
func CallOned(ctx context.Context, addr, session, method string, args ...any) (string, error) {
	body := "<?xml version=\"1.0\"?><methodCall><methodName>" + method + "</methodName><params>"
	for _, arg := range append([]any{session}, args...) {
		kind, text := "string", fmt.Sprint(arg)
		switch arg {
		case true, false:
			kind, text = "boolean", map[any]string{true: "1", false: "0"}[arg]
		default:
			if _, isInt := arg.(int); isInt {
				kind = "i4"
			}
		}
		var escaped strings.Builder
		_ = xml.EscapeText(&escaped, []byte(text)) // a strings.Builder returns no error
		body += "<param><value><" + kind + ">" + escaped.String() + "</" + kind + "></value></param>"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+net.JoinHostPort(addr, "2633")+"/RPC2", strings.NewReader(body+"</params></methodCall>"))
	if err != nil {
		return "", fmt.Errorf("%s: %w", method, err)
	}
	req.Header.Set("Content-Type", "text/xml")
	req.Close = true // a kept connection might lead to the old holder
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: (&net.Dialer{Timeout: time.Second}).DialContext}}
	resp, err := client.Do(req)
	if err != nil {
		return "", fmt.Errorf("%s: %w", method, err)
	}
	defer resp.Body.Close()
	value, err := parseAnswer(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return "", fmt.Errorf("%s: %w", method, err)
	}
	return value, nil
}

// parseAnswer returns the value of a call that succeeded: a text, or the ID of an object.
func parseAnswer(r io.Reader) (string, error) {
	var answer struct {
		OK   string `xml:"params>param>value>array>data>value>boolean"`
		Text string `xml:"params>param>value>array>data>value>string"`
		IDs  []int  `xml:"params>param>value>array>data>value>i4"` // and the error code
	}
	if err := xml.NewDecoder(r).Decode(&answer); err != nil {
		return "", fmt.Errorf("parse answer: %w", err)
	}
	if answer.OK != "1" {
		return "", errors.New(cmp.Or(answer.Text, "refused"))
	}
	if answer.Text == "" && len(answer.IDs) == 2 {
		return strconv.Itoa(answer.IDs[0]), nil
	}
	return answer.Text, nil
}

// AwaitAnswer calls one.system.version until there is an answer, and returns the time of the
// answer.
func AwaitAnswer(ctx context.Context, addr, session string, bound time.Duration) (time.Time, error) {
	var last error
	const pause = 20 * time.Millisecond // each call takes a millisecond of CPU time from a front-end that is starting
	err := pollEvery(ctx, pause, bound, "the front-end at "+addr, func() bool {
		_, last = AskVersion(ctx, addr, session)
		return last == nil
	})
	if err != nil {
		return time.Time{}, errors.Join(err, last)
	}
	return time.Now(), nil
}
