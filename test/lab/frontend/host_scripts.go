package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// This file stands for the scripts that OpenNebula's drivers run on a host. They continue there without their front-end.

// holdFile is that of the lab's HoldOperations.
const holdFile = vmFolder + "/hold"

// awaitRelease waits while the lab holds the operations, in a session like that of a driver's login.
func awaitRelease(verb, id string) error {
	if _, err := os.Stat(holdFile); err != nil {
		return nil //nolint:nilerr // nothing is held
	}
	const script = `echo "%[2]s one-%[3]s" >>%[1]s.log
		sh -c 'while [ -e $0 ]; do sleep 0.2; done; [ ! -e $0.abort ]' %[1]s one-%[3]s || exit`
	login := exec.Command("bash", "-s")
	login.Stdin = strings.NewReader(fmt.Sprintf(script, holdFile, verb, id))
	login.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return login.Run()
}

// devicesFile lists the devices that were attached to a guest's process.
func devicesFile(id string) string { return filepath.Join("/run", "devices."+id) }

func attachDevice(id, name string) error {
	file, err := os.OpenFile(devicesFile(id), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, name)
	return errors.Join(err, file.Close())
}

// devicesXML returns the attached devices as libvirt shows them.
func devicesXML(id int) string {
	names, _ := os.ReadFile(devicesFile(fmt.Sprint(id))) // most guests have none
	text := ""
	for name := range strings.FieldsSeq(string(names)) {
		if strings.Contains(name, ":") {
			text += fmt.Sprintf("<interface type='bridge'>\n  <mac address='%s'/>\n</interface>\n", name)
		} else {
			text += fmt.Sprintf("<disk type='network' device='disk'>\n  <source protocol='rbd' name='%s/one-sys-%d-1'/>\n  <target dev='%s'/>\n</disk>\n", vmPool, id, name)
		}
	}
	if text == "" {
		return ""
	}
	return "<devices>\n" + text + "</devices>\n"
}

// askPeer sends an order to another host. It gives up before the front-end does.
func askPeer(host string, words ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), orderLimit-10*time.Second)
	defer cancel()
	_, err := askHost(ctx, host, strings.Join(words, " "))
	return err
}

// moveDirectory creates a guest's directory on the target, and only then removes it here, unless it has files.
func moveDirectory(id, target string) error {
	if err := askPeer(target, "mkdir", id); err != nil {
		return err
	}
	_ = os.Remove(deploymentFile(id))
	_ = os.Remove(vmDirectory(id))
	return nil
}

// migrate stands for a live migration. The guest stays here if that fails.
func (h *kvmHost) migrate(id string, pid int, target string, options []string) error {
	if err := askPeer(target, "mkdir", id); err != nil {
		return err
	}
	if err := stop(id, pid); err != nil {
		return err
	}
	if err := askPeer(target, append([]string{"start", id}, options...)...); err != nil {
		return errors.Join(err, h.start(id, options))
	}
	return nil
}
