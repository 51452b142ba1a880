package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// vmFolder has a file for each virtual machine of the front-end. It survives the nodes.
const vmFolder = SharedFolder + "/guests"

// AddHypervisors makes all nodes KVM hosts, also after their next boots.
func (l *Lab) AddHypervisors(ctx context.Context) error {
	if err := errors.Join(os.MkdirAll(l.Shared("guests"), 0o755), os.Chmod(l.Shared("guests"), 0o777)); err != nil { // qemu may run as oneadmin
		return fmt.Errorf("make folder of guests: %w", err)
	}
	for _, n := range l.nodes {
		if err := n.Start(ctx, Hypervisor); err != nil {
			return err
		}
	}
	return nil
}

// VMStarts returns the nodes on which a virtual machine was started, in order. A start while
// another copy ran has the word "twice" after the node's name.
func (l *Lab) VMStarts(id int) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(l.Shared("guests"), strconv.Itoa(id)))
	if err != nil {
		return nil, fmt.Errorf("read starts of guest %d: %w", id, err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n"), nil
}

// hostNames returns the /etc/hosts of the front-end, which knows its KVM hosts by name.
func (l *Lab) hostNames() string {
	names := "127.0.0.1 localhost\n"
	for _, n := range l.nodes {
		names += n.Address(0) + " " + n.Name + "\n"
	}
	return names
}
