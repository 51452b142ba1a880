//go:build cgo

package lxc

import (
	"os"
	"strings"
)

// logTail is the part of LXC's log that is read. One start writes less at this log level.
const logTail = 64 << 10

// startErrors returns the errors in LXC's log, or err if there are none.
func startErrors(runDir string, err error) string {
	logged := loggedErrors(logFile(runDir))
	if logged == "" {
		return err.Error()
	}
	return logged
}

func loggedErrors(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return parseLog(string(text[max(0, len(text)-logTail):]))
}

// parseLog returns the messages of the first errors in an LXC log. They name the cause, later ones
// its consequences. A line has the form "lxc NAME TIME LEVEL category - file:function:line -
// message".
func parseLog(text string) string {
	const most = 3
	var messages []string
	for _, line := range strings.Split(text, "\n") {
		parts := strings.SplitN(line, " - ", 3)
		if len(parts) != 3 || !strings.Contains(parts[0], " ERROR ") {
			continue
		}
		messages = append(messages, strings.TrimSpace(parts[2]))
		if len(messages) == most {
			break
		}
	}
	return strings.Join(messages, "; ")
}
