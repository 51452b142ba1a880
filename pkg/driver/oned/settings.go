package oned

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// This file reads the attributes by which the owner of a VM controls keepone. A new attribute needs a field of Settings, and a
// row in vmAttributes.

// Settings contains keepone's attributes of a VM, besides those that are fields of Needs.
type Settings struct {
	Wait StartWait // KEEPONE_WAIT
	// Invalid contains a sentence for each attribute whose value keepone does not understand, and therefore ignores.
	Invalid []string
}

// vmAttributes lists the attributes. parse gets a value in lower case that is not empty.
var vmAttributes = map[string]struct {
	parse func(n *Needs, value string) error
	valid string // describes the valid values
}{
	"KEEPONE_PRIORITY": {parsePriority, "a whole number"},
	"KEEPONE_RESTART":  {parseRestart, "yes or no"},
	"KEEPONE_PORTABLE": {parsePortable, "a list of words"},
	"KEEPONE_WAIT":     {parseWait, `a time of up to 1h such as 30s, "ready", or "ready 10m"`},
}

// userAttribute is any attribute of a VM's user template.
type userAttribute struct {
	XMLName xml.Name
	Value   string `xml:",chardata"`
}

var errInvalidValue = errors.New("invalid value")

// readSettings enters keepone's attributes into n.
func (n *Needs) readSettings(all []userAttribute) {
	for _, found := range all {
		attribute, isOurs := vmAttributes[found.XMLName.Local]
		if !isOurs {
			continue
		}
		value := strings.ToLower(strings.TrimSpace(found.Value))
		if value != "" && attribute.parse(n, value) != nil {
			n.Invalid = append(n.Invalid, fmt.Sprintf("%s is ignored, because it is not %s", found.XMLName.Local, attribute.valid))
		}
	}
}

func parsePriority(n *Needs, value string) error {
	priority, err := strconv.Atoi(value)
	if err == nil {
		n.Priority = priority
	}
	return err
}

func parseRestart(n *Needs, value string) error {
	n.NoRestart = slices.Contains([]string{"no", "false", "0"}, value)
	if !n.NoRestart && !slices.Contains([]string{"yes", "true", "1"}, value) {
		return errInvalidValue
	}
	return nil
}

func parsePortable(n *Needs, value string) error {
	n.Portable = append(n.Portable, strings.Fields(strings.ReplaceAll(value, ",", " "))...)
	return nil
}

// StartWait is how long VMs with a lower priority wait after the start of a VM. With the zero value they don't wait.
type StartWait struct {
	Time time.Duration
	// ForReady ends the wait before Time when the guest reports through OneGate that it is ready.
	ForReady bool
}

const (
	defaultReadyTimeout = 5 * time.Minute
	maxStartWait        = time.Hour
)

func parseWait(n *Needs, value string) error {
	text, forReady := strings.CutPrefix(strings.ReplaceAll(value, " ", ""), "ready")
	if text == "" {
		n.Wait = StartWait{Time: defaultReadyTimeout, ForReady: true}
		return nil
	}
	if _, err := strconv.Atoi(text); err == nil { // OpenNebula's own attributes count seconds
		text += "s"
	}
	wait, err := time.ParseDuration(strings.Replace(text, "min", "m", 1))
	if err != nil || wait < 0 || wait > maxStartWait {
		return errInvalidValue
	}
	n.Wait = StartWait{Time: wait, ForReady: forReady}
	return nil
}

// ResetReady sets READY to NO in a VM. OpenNebula keeps a guest's report when the VM stops, so it would count for the next boot.
func (c *Client) ResetReady(ctx context.Context, vm int) error {
	const merge = 1
	_, err := c.call(ctx, "one.vm.update", xmlrpc.Int(vm), xmlrpc.String(`READY="NO"`), xmlrpc.Int(merge))
	return err
}
