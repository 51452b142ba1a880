// Package lxcspec defines the names and paths of a service's container on which the LXC driver and
// the packages above it must agree.
package lxcspec

import "strconv"

// HostSocketDir is the directory of the host socket inside the container. It is below /dev because
// the container's systemd mounts a new file system over /run.
const HostSocketDir = "/dev/keepone"

// MaxLinks is the maximum number of a container's links: lxc.net.0, the service's own, and those in
// its configuration.
const MaxLinks = 4

// HostLinks returns the names of the host's ends of a container's links, lxc.net.0 first. They are
// derived from the first one, so that a record can name all of them before the container's
// configuration is read. A containment sets each link down (I5). A missing link counts as down.
func HostLinks(first string) []string {
	if len(first) < 2 {
		return nil
	}
	links := []string{first}
	for i := 1; i < MaxLinks; i++ {
		links = append(links, first[:1]+strconv.Itoa(i)+first[2:]) // same length as the first: ko-one, k1-one
	}
	return links
}
