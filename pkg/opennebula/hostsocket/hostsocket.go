// Package hostsocket implements the socket through which an OpenNebula front-end asks keepone to fence its hosts. The holder
// of the service listens on it, and it is mounted only in the service's container. A client sends one line and receives one
// or more lines.
package hostsocket

import "path/filepath"

const (
	// SocketFile is the name of the socket in its directory.
	SocketFile = "keepone.sock"
)

// Path returns the path of the socket in a directory.
func Path(dir string) string { return filepath.Join(dir, SocketFile) }

// Action is what a client requests.
type Action string

// The actions. There are no others.
const (
	Fence Action = "fence" // fence Host
	State Action = "state" // is Host fenced now?
	List  Action = "list"  // state of all hosts
)

// Request is the line that a client sends.
type Request struct {
	Action Action `json:"action"`
	Host   string `json:"host,omitempty"` // its name in OpenNebula
}

// Answer is a line that the server sends. Lines before the last one are progress.
type Answer struct {
	Last bool   `json:"last,omitempty"`
	Text string `json:"text,omitempty"`
	// OK: the host is proven off. For List: Hosts is complete.
	OK bool `json:"ok,omitempty"`
	// Again: nothing was done, and the same request may succeed later.
	Again bool   `json:"again,omitempty"`
	Hosts []Host `json:"hosts,omitempty"`
}

// Host is a machine on which OpenNebula runs virtual machines.
type Host struct {
	Name     string `json:"name"`     // in the cluster document
	HostName string `json:"hostName"` // in OpenNebula, if the cluster document has one
	State    string `json:"state"`
	Fenced   bool   `json:"fenced"`
	Text     string `json:"text,omitempty"`
}
