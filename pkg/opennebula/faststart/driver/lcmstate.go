package driver

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// This file reads a VM's state for the scripts of the transfer driver. It writes its one HTTP request itself, because
// keepone-host starts for each VM and each driver, and must stay small.

const (
	// LocalOned is where OpenNebula's command line reaches oned unless it is configured otherwise.
	LocalOned = "localhost:2633"
	// stateTimeout limits the request. The script then falls back to OpenNebula's command line.
	stateTimeout = 10 * time.Second
	maxResponse  = 16 << 20
)

// ErrOtherEndpoint means that OpenNebula's command line is configured to use another address than LocalOned.
var ErrOtherEndpoint = errors.New("OpenNebula's command line has an endpoint of its own")

// LocalSession returns the credentials that OpenNebula's command line would send to LocalOned.
func LocalSession(getenv func(string) string) (string, error) {
	folder := filepath.Join(getenv("HOME"), ".one")
	_, err := os.Stat(filepath.Join(folder, "one_endpoint"))
	if err == nil || getenv("ONE_XMLRPC") != "" {
		return "", ErrOtherEndpoint
	}
	path := getenv("ONE_AUTH")
	if path == "" {
		path = filepath.Join(folder, "one_auth")
	}
	text, err := os.ReadFile(path)
	return strings.TrimSpace(string(text)), err
}

// LCMState returns LCM_STATE of a VM from the oned at an address.
func LCMState(ctx context.Context, address, session string, vm int) (int, error) {
	var call bytes.Buffer
	call.WriteString(`<?xml version="1.0"?><methodCall><methodName>one.vm.info</methodName><params><param><value><string>`)
	_ = xml.EscapeText(&call, []byte(session)) // a buffer does not fail
	fmt.Fprintf(&call, `</string></value></param><param><value><i4>%d</i4></value></param></params></methodCall>`, vm)
	body, err := post(ctx, address, call.Bytes())
	if err != nil {
		return 0, fmt.Errorf("read VM %d: %w", vm, err)
	}
	return parseLCMState(body, vm)
}

// post uses HTTP 1.0, so that the response is not sent in chunks, and ends with the connection.
func post(ctx context.Context, address string, call []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	const request = "POST /RPC2 HTTP/1.0\r\nHost: %s\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n%s"
	if _, err := fmt.Fprintf(conn, request, address, len(call), call); err != nil {
		return nil, err
	}
	response, err := io.ReadAll(io.LimitReader(conn, maxResponse))
	if err != nil {
		return nil, err
	}
	_, body, hasBody := bytes.Cut(response, []byte("\r\n\r\n"))
	if !hasBody {
		return nil, errors.New("the response is not HTTP")
	}
	return body, nil
}

func parseLCMState(body []byte, vm int) (int, error) {
	var response struct {
		Values []struct {
			Success string `xml:"boolean"`
			Text    string `xml:"string"`
		} `xml:"params>param>value>array>data>value"`
	}
	if err := xml.Unmarshal(body, &response); err != nil {
		return 0, fmt.Errorf("read VM %d: %w", vm, err)
	}
	if len(response.Values) < 2 || response.Values[0].Success != "1" {
		return 0, fmt.Errorf("read VM %d: oned has refused the request", vm)
	}
	var document struct {
		XMLName xml.Name `xml:"VM"`
		State   *int     `xml:"LCM_STATE"`
	}
	if err := xml.Unmarshal([]byte(response.Values[1].Text), &document); err != nil {
		return 0, fmt.Errorf("read VM %d: %w", vm, err)
	}
	if document.State == nil {
		return 0, fmt.Errorf("read VM %d: the response has no LCM_STATE", vm)
	}
	return *document.State, nil
}
