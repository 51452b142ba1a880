package ssh

import "slices"

// AsOneadmin returns the command with which root on a front-end runs a script on a host, as OpenNebula's drivers do. options
// are further options of ssh, such as "ControlPath=none".
func AsOneadmin(host, script string, options ...string) []string {
	argv := []string{"runuser", "-u", "oneadmin", "--", "ssh"}
	for _, option := range slices.Concat([]string{"BatchMode=yes", "ConnectTimeout=5", "LogLevel=ERROR"}, options) {
		argv = append(argv, "-o", option)
	}
	return append(argv, "--", host, script)
}
