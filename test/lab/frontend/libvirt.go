package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// virshPath is replaced on the KVM hosts of the lab. Changes of a node's root are lost with its power.
const virshPath = "/usr/bin/virsh"

// realVirsh is the program that was replaced, if hasRealTrials.
const realVirsh = "/usr/local/lib/lab/virsh"

// hasRealTrials reports whether libvirt runs keepone's trial starts, although the guests are only processes.
func hasRealTrials() bool {
	_, err := os.Stat(vmKey)
	return err == nil && !hasRealVMs()
}

// installVirsh makes this program the node's virsh, which lists and ends the guests.
func installVirsh() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if hasRealTrials() {
		if err := errors.Join(copyFile(virshPath, realVirsh), os.Chmod(realVirsh, 0o755)); err != nil {
			return err
		}
	}
	if err := os.Remove(virshPath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.Symlink(self, virshPath)
}

var domainName = regexp.MustCompile(`one-([0-9]+)`)

// virsh answers `list --name`, `domstate`, `domjobinfo`, any number of `dumpxml`, `shutdown` and `destroy`, about the guests that running has.
func virsh(command string, running []int, out io.Writer) error {
	if strings.Contains(command, "keepone-trial") { // this libvirt can start anything
		return nil
	}
	var asked []int
	for _, match := range domainName.FindAllStringSubmatch(command, -1) {
		id, err := strconv.Atoi(match[1])
		if err != nil || !slices.Contains(running, id) {
			return fmt.Errorf("failed to get domain '%s'", match[0])
		}
		asked = append(asked, id)
	}
	switch {
	case strings.Contains(command, "list"):
		if _, text, has := strings.Cut(command, "echo "); has { // after the paused ones, of which there are none
			text, _, _ = strings.Cut(text, ";")
			fmt.Fprintln(out, text)
		}
		for _, id := range running {
			fmt.Fprintf(out, "one-%d\n", id)
		}
	case strings.Contains(command, "domstate"):
		fmt.Fprintln(out, "running")
	case strings.Contains(command, "domjobinfo"):
		fmt.Fprintln(out, "Job type:         None")
	case strings.Contains(command, "dumpxml"):
		for _, id := range asked {
			if text, err := os.ReadFile(deploymentFile(strconv.Itoa(id))); err == nil {
				fmt.Fprintf(out, "%s\n", text)
				continue
			}
			fmt.Fprintf(out, "<domain type='kvm' id='%d'>\n  <name>one-%d</name>\n%s</domain>\n\n", id+1, id, devicesXML(id))
		}
	case (strings.Contains(command, "shutdown") || strings.Contains(command, "destroy")) && len(asked) == 1:
		return stopVM(strconv.Itoa(asked[0]), vmsHere()[asked[0]])
	default:
		return fmt.Errorf("unknown command %q", command)
	}
	return nil
}

// runAs is the program's second name: "virsh" on a KVM host, and "runuser" in the front-end's container, which has
// neither users nor SSH. There it takes `runuser -u oneadmin -- ssh … HOST 'virsh …'`.
func runAs(ctx context.Context, name string, args []string) error {
	if filepath.Base(name) == "virsh" {
		if command := strings.Join(args, " "); hasRealTrials() && (strings.Contains(command, "keepone-trial") || strings.Contains(command, " event ")) {
			return syscall.Exec(realVirsh, append([]string{name}, args...), os.Environ())
		}
		return virsh(strings.Join(args, " "), slices.Sorted(maps.Keys(vmsHere())), os.Stdout)
	}
	if err := readSSHConfig(ctx, sshConfig); err != nil {
		return err
	}
	switch {
	case len(args) >= 2 && isShellScript(args[len(args)-1]):
		return runOnHost(ctx, args[len(args)-2], args[len(args)-1], os.Stdin, os.Stdout)
	case len(args) < 2 || !strings.Contains(args[len(args)-1], "virsh"):
		return errors.New("only virsh can be run on a host")
	}
	if strings.Contains(args[len(args)-1], "for name in ") {
		stopOnHost(ctx, args[len(args)-2], args[len(args)-1], os.Stdout)
		return nil
	}
	running, err := askHost(ctx, args[len(args)-2], orderList)
	if err != nil {
		return err
	}
	return virsh(args[len(args)-1], running, os.Stdout)
}

// stopOnHost stands for the script with which keepone stops the guests of a host. The container has no shell for it.
func stopOnHost(ctx context.Context, host, script string, out io.Writer) {
	for _, match := range domainName.FindAllStringSubmatch(script, -1) {
		outcome := "accepted"
		if _, err := askHost(ctx, host, "stop "+match[1]); err != nil {
			outcome = "failed " + err.Error()
		}
		fmt.Fprintln(out, match[0], outcome)
	}
}
