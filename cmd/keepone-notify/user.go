package main

import (
	"fmt"
	"os"
	"syscall"
)

// nobody is the ID of that user and its group.
const nobody = 65534

// dropRoot continues as nobody, because this process parses responses from outside the cluster. The kernel then also
// keeps other processes of nobody out of its memory, which it would not do if it had been started as that user.
func dropRoot() error {
	if os.Geteuid() != 0 {
		return nil
	}
	if err := syscall.Setgroups(nil); err != nil {
		return fmt.Errorf("leave root's groups: %w", err)
	}
	if err := syscall.Setgid(nobody); err != nil {
		return fmt.Errorf("change to the group of nobody: %w", err)
	}
	if err := syscall.Setuid(nobody); err != nil {
		return fmt.Errorf("change to the user nobody: %w", err)
	}
	return nil
}
