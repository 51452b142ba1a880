package driver

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// This file reads a VM's state for the scripts of the transfer driver.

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
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	oned := xmlrpc.Endpoint{Dial: new(net.Dialer).DialContext, URL: "http://" + address + "/RPC2", MaxResponse: maxResponse}
	body, err := oned.Post(ctx, xmlrpc.Encode("one.vm.info", xmlrpc.String(session), xmlrpc.Int(vm)))
	if err != nil {
		return 0, fmt.Errorf("read VM %d: %w", vm, err)
	}
	answer, err := xmlrpc.Parse(body)
	if err != nil {
		return 0, fmt.Errorf("read VM %d: %w", vm, err)
	}
	var document struct {
		XMLName xml.Name `xml:"VM"`
		State   *int     `xml:"LCM_STATE"`
	}
	if err := xmlrpc.Unmarshal(answer.Text(), &document); err != nil {
		return 0, fmt.Errorf("read VM %d: %w", vm, err)
	}
	if document.State == nil {
		return 0, fmt.Errorf("read VM %d: the response has no LCM_STATE", vm)
	}
	return *document.State, nil
}
