package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// hookFolder has the hooks whose COMMAND is no absolute path.
	hookFolder = "/var/lib/one/remotes/hooks"
	// oneadmin is the user of OpenNebula's programs, as in Debian's package.
	oneadmin = 9869
)

// hook is a program that runs when an object changes its state.
type hook struct {
	ID       int
	Name     string
	Type     string
	Template template
}

func (h *hook) xml() string {
	return fmt.Sprintf("<HOOK><ID>%d</ID><NAME>%s</NAME><TYPE>%s</TYPE>%s</HOOK>", h.ID, escape(h.Name), h.Type, h.Template.xml())
}

func (c *cloud) hookList() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all strings.Builder
	for _, h := range c.hooks {
		all.WriteString(h.xml())
	}
	return all.String()
}

// hook returns the index of the hook that a call names. It needs c.mu.
func (c *cloud) hook(call methodCall) (int, error) {
	id, err := call.number(1)
	if err != nil {
		return 0, err
	}
	at := slices.IndexFunc(c.hooks, func(h *hook) bool { return h.ID == id })
	if at < 0 {
		return 0, noObject("hook", id)
	}
	return at, nil
}

func (c *cloud) hookInfo(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, err := c.hook(call)
	if err != nil {
		return nil, err
	}
	return c.hooks[at].xml(), nil
}

func (c *cloud) allocateHook(call methodCall) (any, error) {
	t, err := parseTemplate(call.text(1))
	if err != nil {
		return nil, refusal{codeInternal, -1, err.Error()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &hook{Name: t.take("NAME"), Type: strings.ToLower(t.take("TYPE")), Template: t}
	if h.Type != "state" && h.Type != "api" {
		return nil, refusal{codeInternal, -1, "Invalid Hook type: " + h.Type}
	}
	if at := slices.IndexFunc(c.hooks, func(other *hook) bool { return other.Name == h.Name }); at >= 0 {
		return nil, refusal{codeInternal, -1, fmt.Sprintf("NAME is already taken by Hook %d.", c.hooks[at].ID)}
	}
	if err := h.check(); err != nil {
		return nil, err
	}
	if n := len(c.hooks); n > 0 {
		h.ID = c.hooks[n-1].ID + 1
	}
	c.hooks = append(c.hooks, h)
	c.store("hook", h.ID, h)
	return h.ID, nil
}

// check returns an error if the hook lacks what OpenNebula requires.
func (h *hook) check() error {
	for _, name := range []string{"COMMAND", "RESOURCE", "STATE"} {
		if h.Template.get(name) == "" && (h.Type == "state" || name == "COMMAND") {
			return refusal{codeInternal, h.ID, "The " + name + " attribute is not defined."}
		}
	}
	return nil
}

// updateHook replaces the hook's template (0) or adds to it (1).
func (c *cloud) updateHook(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, err := c.hook(call)
	if err != nil {
		return nil, err
	}
	changed := *c.hooks[at]
	if changed.Template, err = changed.Template.updated(call); err != nil {
		return nil, err
	}
	if err := changed.check(); err != nil {
		return nil, err
	}
	c.hooks[at] = &changed
	c.store("hook", changed.ID, &changed)
	return changed.ID, nil
}

func (c *cloud) deleteHook(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, err := c.hook(call)
	if err != nil {
		return nil, err
	}
	id := c.hooks[at].ID
	c.hooks = slices.Delete(c.hooks, at, at+1)
	if err := c.db.remove("hook", id); err != nil {
		c.logf("%v", err)
	}
	return id, nil
}

// runHooks starts the hooks for the state of a host. It needs c.mu.
func (c *cloud) runHooks(h *host) {
	for _, k := range c.hooks {
		if k.Type == "state" && k.Template.get("RESOURCE") == "HOST" && k.Template.get("STATE") == hostStates[h.State] {
			object := base64.StdEncoding.EncodeToString([]byte(c.hostXML(h, "")))
			c.work.Go(func() { k.run(c, object) })
		}
	}
}

// run does what onehem does: it replaces $TEMPLATE in the arguments, and passes them as such or on
// standard input.
func (h *hook) run(c *cloud, object string) {
	command := h.Template.get("COMMAND")
	if !filepath.IsAbs(command) {
		command = filepath.Join(hookFolder, command)
	}
	arguments := strings.ReplaceAll(h.Template.get("ARGUMENTS"), "$TEMPLATE", object)
	cmd := exec.CommandContext(c.ctx, command)
	if strings.EqualFold(h.Template.get("ARGUMENTS_STDIN"), "yes") {
		cmd.Stdin = strings.NewReader(arguments)
	} else {
		cmd.Args = append(cmd.Args, strings.Fields(arguments)...)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: oneadmin, Gid: oneadmin}}
	cmd.WaitDelay = time.Second
	c.logf("hook %s: started", h.Name)
	out, err := cmd.CombinedOutput()
	c.logf("hook %s: ended: %v\n%s", h.Name, err, bytes.TrimSpace(out))
}
