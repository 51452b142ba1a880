package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

// Stand is the real state of a service: its grant, the kernel's container and Ceph's client.
type Stand struct {
	Node   *lab.Node
	Epoch  uint64
	Init   int    // process ID of the container's init on its node
	Client string // address and nonce of the Ceph client with the image's lock
}

func (s Stand) String() string {
	return fmt.Sprintf("%s epoch %d init %d client %s", s.Node.Name, s.Epoch, s.Init, s.Client)
}

// ContainerInit returns the process in a node's record, if it runs.
func ContainerInit(n *lab.Node) (int, error) {
	path, err := n.LivePath("/run/keepone/services/" + Service + "/record.json")
	if err != nil {
		return 0, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, fmt.Errorf("read record: %w", err)
	}
	var record struct {
		Init struct{ PID int }
	}
	if err := json.Unmarshal(text, &record); err != nil {
		return 0, fmt.Errorf("read record: %w", err)
	}
	pid := record.Init.PID
	if alive, err := n.LivePath(fmt.Sprintf("/proc/%d", pid)); err != nil || pid == 0 || !Exists(alive) {
		return 0, fmt.Errorf("the container's init %d on %s is not alive", pid, n.Name)
	}
	return pid, nil
}

// Locker returns the address of the client with the image's lock; empty: not locked.
func (c *Cluster) Locker(ctx context.Context) (string, error) {
	text, err := c.RBD(ctx, "lock", "ls", Image, "--format", "json")
	if err != nil {
		return "", err
	}
	var lockers []struct {
		Address string `json:"address"`
	}
	if err := json.Unmarshal([]byte(text), &lockers); err != nil {
		return "", fmt.Errorf("read lockers: %w: %s", err, text)
	}
	if len(lockers) > 1 {
		return "", fmt.Errorf("the image has %d lockers: %s", len(lockers), text)
	}
	if len(lockers) == 0 {
		return "", nil
	}
	return lockers[0].Address, nil
}

// Populated reports whether a process of the service may run on a node.
func Populated(n *lab.Node) bool {
	path, err := n.LivePath("/sys/fs/cgroup/keepone/" + Service + "/run")
	if err != nil || !n.IsUp() {
		return false
	}
	text, err := os.ReadFile(filepath.Join(path, "cgroup.events"))
	return err == nil && strings.Contains(string(text), "populated 1") && lab.MayRun(path)
}
