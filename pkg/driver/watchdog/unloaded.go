package watchdog

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// UnloadedDriver returns a module for a watchdog of this machine that is not loaded, or "". Ubuntu deny-lists all of them, so
// udev loads none. root is the root directory, and kernel the release as `uname -r` prints it.
func UnloadedDriver(root fs.FS, kernel string) string {
	read := func(name string) string {
		text, _ := fs.ReadFile(root, name) // without the file no driver is found
		return string(text)
	}
	var drivers, devices []string
	for line := range strings.Lines(read("lib/modules/" + kernel + "/modules.dep")) {
		if file, isWatchdog := strings.CutPrefix(line, "kernel/drivers/watchdog/"); isWatchdog {
			name, _, _ := strings.Cut(file, ".ko")
			drivers = append(drivers, strings.ReplaceAll(name, "-", "_"))
		}
	}
	files, _ := fs.Glob(root, "sys/bus/*/devices/*/modalias") // the pattern is valid
	for _, file := range files {
		devices = append(devices, strings.TrimSpace(read(file)))
	}
	for line := range strings.Lines(read("lib/modules/" + kernel + "/modules.alias")) {
		words := strings.Fields(line)
		if len(words) != 3 || !slices.Contains(drivers, words[2]) {
			continue
		}
		isPresent := slices.ContainsFunc(devices, func(device string) bool {
			matches, _ := path.Match(words[1], device) // an invalid alias matches nothing
			return matches
		})
		if _, notLoaded := fs.Stat(root, "sys/module/"+words[2]); isPresent && notLoaded != nil {
			return words[2]
		}
	}
	return ""
}
