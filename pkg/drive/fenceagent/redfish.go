package fenceagent

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
)

// fence_redfish does not print the UUID of its system, so this file asks the service for it. It speaks HTTP
// itself, because the fence agent for Pacemaker must start fast, and does not link net/http.

// resource has the members of Redfish's resources that are needed here.
type resource struct {
	UUID    string
	Systems link
	Members []link
}

type link struct {
	ID string `json:"@odata.id"`
}

// Identity returns the UUID of the system that fence_redfish switches, without dashes, or "" if it has none.
func (a *Agent) Identity(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, a.spec.Limit)
	defer cancel()
	options, _, err := a.options()
	if err != nil {
		return "", err
	}
	system, err := findSystem(ctx, options)
	if err != nil {
		return "", fmt.Errorf("read the UUID from %s: %w", a, err)
	}
	return strings.ToLower(strings.ReplaceAll(system.UUID, "-", "")), nil
}

// findSystem chooses the system as the agent does: that of the options, or else the last one.
func findSystem(ctx context.Context, options map[string]string) (resource, error) {
	if path := cmp.Or(options["systems_uri"], options["systems-uri"]); path != "" {
		return get(ctx, options, path)
	}
	r, err := get(ctx, options, cmp.Or(options["redfish_uri"], options["redfish-uri"], "/redfish/v1"))
	if err == nil {
		r, err = get(ctx, options, r.Systems.ID)
	}
	switch {
	case err != nil:
		return r, err
	case len(r.Members) == 0:
		return r, errors.New("the service has no system")
	}
	return get(ctx, options, r.Members[len(r.Members)-1].ID)
}

func get(ctx context.Context, options map[string]string, path string) (r resource, err error) {
	const most = 1 << 20
	if !strings.HasPrefix(path, "/") || strings.ContainsAny(path, " \r\n") {
		return r, fmt.Errorf("%q is no path of a resource", path)
	}
	address := net.JoinHostPort(strings.Trim(cmp.Or(options["ip"], options["ipaddr"]), "[]"), cmp.Or(options["ipport"], "443"))
	insecure := slices.Contains([]string{"1", "yes", "on", "true"}, strings.ToLower(options["ssl_insecure"]))
	conn, err := (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: insecure}}).DialContext(ctx, "tcp", address) //nolint:gosec // as the operator has set it
	if err != nil {
		return r, err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	login := base64.StdEncoding.EncodeToString([]byte(cmp.Or(options["username"], options["login"]) + ":" + cmp.Or(options["password"], options["passwd"])))
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nAuthorization: Basic %s\r\nAccept: application/json\r\nOData-Version: 4.0\r\nConnection: close\r\n\r\n",
		path, address, login); err != nil {
		return r, cmp.Or(ctx.Err(), err)
	}
	body, err := readAnswer(bufio.NewReader(io.LimitReader(conn, most)))
	if err == nil {
		err = json.NewDecoder(body).Decode(&r)
	}
	if err != nil {
		return r, cmp.Or(ctx.Err(), err)
	}
	return r, nil
}

// readAnswer returns the body of a successful answer.
func readAnswer(in *bufio.Reader) (io.Reader, error) {
	lines := textproto.NewReader(in)
	status, err := lines.ReadLine()
	if err != nil {
		return nil, err
	}
	switch _, code, _ := strings.Cut(status, " "); {
	case strings.HasPrefix(code, "401"), strings.HasPrefix(code, "403"):
		return nil, errors.New("login refused: check the device's user and password")
	case !strings.HasPrefix(code, "200"):
		return nil, fmt.Errorf("the service answers %.40q", code)
	}
	header, err := lines.ReadMIMEHeader()
	if err != nil || !strings.EqualFold(header.Get("Transfer-Encoding"), "chunked") {
		return in, err
	}
	var body bytes.Buffer
	for {
		line, _ := lines.ReadLine() // after an error it is no number
		digits, _, _ := strings.Cut(line, ";")
		size, err := strconv.ParseUint(digits, 16, 31)
		if err != nil || size == 0 {
			return &body, err
		}
		if _, err := io.CopyN(&body, in, int64(size)); err != nil {
			return nil, err
		}
		_, _ = lines.ReadLine() // the end of the chunk
	}
}
