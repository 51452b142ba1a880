package main

import (
	"fmt"
	"strings"
	"testing"
)

// TestRepairQuestion: the question fits on a screen, also after the loss of a host with many VMs.
func TestRepairQuestion(t *testing.T) {
	var commands []string
	for vm := range 200 {
		commands = append(commands, fmt.Sprintf("onevm resched %d", vm))
	}
	if text := repairQuestion(commands, false); len(text) > 400 || !strings.Contains(text, "and 190 more") {
		t.Errorf("%s", text)
	}
	if text := repairQuestion(commands[:1], true); strings.Contains(text, "more") || !strings.Contains(text, "powered off") {
		t.Errorf("%s", text)
	}
}
