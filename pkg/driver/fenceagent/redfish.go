package fenceagent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
)

// fence_redfish does not print the UUID of its system, so this file requests it from the service. It finds the service
// and logs in as the agent does.

// resource contains the members of Redfish's resources that are needed here.
type resource struct {
	UUID    string
	Systems link
	Members []link

	path string // after redirects
}

type link struct {
	ID string `json:"@odata.id"`
}

// service is the Redfish service of a device.
type service struct {
	address        string // host:port
	user, password string
}

// Identity returns the UUID of the system that fence_redfish switches, without dashes, or "" if it has none.
func (a *Agent) Identity(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, a.spec.Limit)
	defer cancel()
	options, _, err := a.options()
	if err != nil {
		return "", err
	}
	system, err := a.findSystem(ctx, options)
	if err != nil {
		return "", fmt.Errorf("read the UUID from %s: %w", a, err)
	}
	return strings.ToLower(strings.ReplaceAll(system.UUID, "-", "")), nil
}

// findSystem chooses the system as the agent does: that of the options, or else the last one. It remembers the path,
// which saves two responses here and in each run of the agent.
func (a *Agent) findSystem(ctx context.Context, options core.AgentOptions) (resource, error) {
	s, err := a.serviceOf(ctx, options)
	if err != nil {
		return resource{}, err
	}
	if path := a.knownSystem(); path != "" {
		system, err := a.get(ctx, s, path)
		if !errors.Is(err, errNoResource) {
			return system, err
		}
		a.setSystem("") // a new firmware has other paths
	}
	path := options.Get("systems_uri")
	if path == "" {
		path, err = a.lastSystem(ctx, s, cmp.Or(options.Get("redfish_uri"), "/redfish/v1"))
	}
	if err != nil {
		return resource{}, err
	}
	system, err := a.get(ctx, s, path)
	if err == nil {
		a.setSystem(system.path)
	}
	return system, err
}

// lastSystem returns the path of the last system of a service.
func (a *Agent) lastSystem(ctx context.Context, s service, rootPath string) (string, error) {
	root, err := a.get(ctx, s, rootPath)
	if err != nil {
		return "", err
	}
	systems, err := a.get(ctx, s, root.Systems.ID)
	if err != nil {
		return "", err
	}
	if len(systems.Members) == 0 {
		return "", errors.New("the service has no system")
	}
	return systems.Members[len(systems.Members)-1].ID, nil
}

func (a *Agent) serviceOf(ctx context.Context, options core.AgentOptions) (service, error) {
	host, port := options.Address()
	if host == "" {
		return service{}, errors.New("its options have no ip")
	}
	s := service{
		address: net.JoinHostPort(host, cmp.Or(port, "443")),
		user:    options.Get("username", "login"), password: options.Get("password", "passwd"),
	}
	script, has := options.Lookup("password_script", "passwd_script")
	if !has {
		return s, nil
	}
	// The agent ignores the exit code. The script's output is in no error, because it may contain the password.
	out, err := program.Output(ctx, "/bin/sh", "-c", script)
	s.password = strings.TrimRight(string(out), " \t\r\n\v\f")
	if err != nil && s.password == "" {
		return service{}, cmp.Or(ctx.Err(), errors.New("its password_script has failed, and printed no password"))
	}
	return s, nil
}

// ErrLogin is returned if a Redfish service refuses the user or the password.
var ErrLogin = errors.New("login refused: check the device's user and password")

var errNoResource = errors.New("the service has no such resource")

// get returns one resource.
func (a *Agent) get(ctx context.Context, s service, path string) (resource, error) {
	if !isPath(path) {
		return resource{}, fmt.Errorf("%q is not a resource path", path)
	}
	r, err := a.request(ctx, s, path)
	switch {
	case err != nil:
		return resource{}, cmp.Or(ctx.Err(), err)
	case r.Status == 401 || r.Status == 403:
		return resource{}, ErrLogin
	case r.Status == 400 || r.Status == 404:
		return resource{}, fmt.Errorf("%w: %.80q", errNoResource, path)
	case r.Status/100 != 2:
		return resource{}, fmt.Errorf("the service responds with status %d", r.Status)
	}
	found := resource{path: r.Path}
	if err := json.Unmarshal([]byte(r.Body), &found); err != nil {
		return resource{}, fmt.Errorf("read %.80q: %w", path, err)
	}
	return found, nil
}

// isPath reports whether a string is safe to use in a request and in an option of the agent.
func isPath(text string) bool {
	return strings.HasPrefix(text, "/") && !strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' })
}

func (a *Agent) knownSystem() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.system
}

func (a *Agent) setSystem(path string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if path != a.system {
		a.system, a.readings = path, nil // a reading takes another time now
	}
}
