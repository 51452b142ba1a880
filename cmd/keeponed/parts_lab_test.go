//go:build cgo && lab

package main

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/cmd/keeponed/app"
	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/activate/activatetest"
	"github.com/keepone-ha/keepone/pkg/node/agent/agenttest"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestRealParts runs the tests of pkg/node/activate's fakes with librbd, the kernel's disks and LXC.
func TestRealParts(t *testing.T) {
	activatetest.Run(t, func(t *testing.T) activatetest.World {
		v, n := newVolume(t), newNode(t)
		plan := n.plan(v, 1)
		if err := os.MkdirAll(plan.Volume.RunDir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(plan.Cgroup, 0o755); err != nil { // in production the worker creates it
			t.Fatal(err)
		}
		t.Cleanup(func() { clearAway(t, plan) })
		return activatetest.World{
			Mapper: activate.Spawner{Binary: helper.Self}, Disk: activate.KernelDisk{}, Container: &containers{}, Plan: plan,
			Up: func() []string { return upHere(t, plan) },
			Taken: func() {
				other := newNode(t)
				mustActivate(t, other.plan(v, 1))
				t.Cleanup(func() { mustVacate(t, other) })
			},
			Spoil: func() {
				if err := os.Remove(filepath.Join(plan.Volume.Mount, "rootfs/sbin/init")); err != nil {
					t.Fatal(err)
				}
			},
			Crash: func() { crashMapper(t, plan) },
		}
	})
}

// TestRealNode runs the tests of pkg/node/agent's fake node with this machine.
func TestRealNode(t *testing.T) {
	agenttest.Run(t, func(t *testing.T) agenttest.World {
		n := newNode(t)
		plan := n.plan(newVolume(t), 1)
		mustActivate(t, plan)
		t.Cleanup(func() {
			if rec, err := release.Load(n.run, plan.Service); err == nil {
				release.Stop(context.WithoutCancel(t.Context()), n.run, rec, release.Options{Reason: "test"})
			}
			wantNothing(t, n)
		})
		return agenttest.World{Node: app.Node(n.run, func() {}), Service: plan.Service, Crash: func() { crashMapper(t, plan) }}
	})
}

// TestRealNet runs the tests of pkg/node/agent's fake network with the kernel's network.
func TestRealNet(t *testing.T) {
	own, others := net.HardwareAddr{2, 0, 0, 0x5e, 0x10, 1}, net.HardwareAddr{2, 0, 0, 0x5e, 0x10, 2}
	addr := netip.MustParsePrefix("192.0.2.9/24")
	agenttest.RunNet(t, func(t *testing.T) agenttest.Link {
		peer := nstest.Bridge(t)
		port, err := net.InterfaceByName(nstest.PortName)
		if err != nil {
			t.Fatal(err)
		}
		heard, err := packet.Listen(port, packet.Raw, unix.ETH_P_ALL, nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = heard.Close() })
		return agenttest.Link{
			Net:       container.Network(t.TempDir(), func(what string, err error) { t.Log(what, err) }),
			Network:   core.NetworkSpec{Bridge: nstest.BridgeName, MAC: own.String(), Addresses: []netip.Prefix{addr}},
			Port:      nstest.PortName,
			Stranger:  func() { peer.Bear(t, others, addr) },
			OldHolder: func() { peer.Bear(t, own, addr) },
			Heard: func() bool {
				_ = heard.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
				for frame := make([]byte, 2048); ; {
					n, _, err := heard.ReadFrom(frame)
					if err != nil {
						return false
					}
					if n >= 12 && bytes.Equal(frame[6:12], own) {
						return true
					}
				}
			},
		}
	})
}

// upHere returns the parts of a plan that are up according to the kernel. The container must have
// been started by this process.
func upHere(t *testing.T, plan helper.Plan) []string {
	t.Helper()
	image := filepath.Join(release.FuseDir(plan.Run, plan.Service), "image")
	loops, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	holds := func(words string) func(string) bool {
		return func(path string) bool {
			text, _ := os.ReadFile(path)
			return strings.Contains(string(text), words)
		}
	}
	var up []string
	for _, part := range []struct {
		name string
		is   bool
	}{
		{activatetest.Mapper, holds("populated 1")(filepath.Join(plan.MapCgroup, "cgroup.events"))},
		{activatetest.Loop, slices.ContainsFunc(loops, holds(image))},
		{activatetest.Mount, strings.Contains(string(mounts), " "+plan.Volume.Mount+" ")},
		{activatetest.Container, len(payloads(plan)) > 0},
	} {
		if part.is {
			up = append(up, part.name)
		}
	}
	return up
}

func crashMapper(t *testing.T, plan helper.Plan) {
	t.Helper()
	mapper, err := release.LoadMapper(plan.Run, plan.Service)
	if err == nil {
		err = mapper.Signal(int(unix.SIGKILL))
	}
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the mapper's end", func() bool {
		alive, err := mapper.Alive()
		return err == nil && !alive
	})
}

// payloads returns the processes of the plan's container, which must be below the plan's cgroup.
func payloads(plan helper.Plan) []int {
	payload := strings.TrimPrefix(plan.Cgroup, nstest.CgroupRoot) + "/lxc.payload"
	var pids []int
	groups, _ := filepath.Glob("/proc/[0-9]*/cgroup")
	for _, path := range groups {
		text, _ := os.ReadFile(path)
		if !strings.Contains(string(text), payload) {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		process, err := release.ProcessOf(pid)
		if alive, aliveErr := process.Alive(); err == nil && aliveErr == nil && alive { // LXC's monitor may reap dead processes late
			pids = append(pids, pid)
		}
	}
	return pids
}

// clearAway stops what a failed test left. A mounted volume without its mapper would prevent this
// process from ending.
func clearAway(t *testing.T, plan helper.Plan) {
	t.Helper()
	for _, pid := range payloads(plan) {
		_ = unix.Kill(pid, unix.SIGKILL)
	}
	release.Stop(context.WithoutCancel(t.Context()), plan.Run, release.Record{
		Service: plan.Service, Epoch: plan.Epoch, Run: plan.Attempt, Cgroups: release.Cgroups{Container: plan.Cgroup, Mapper: plan.MapCgroup},
		Storage: release.Storage{
			Kind: release.KindLoop, Mount: plan.Volume.Mount, FuseDir: release.FuseDir(plan.Run, plan.Service),
			Pool: plan.Volume.Spec.Pool, Image: plan.Volume.Spec.Image,
		},
	}, release.Options{Reason: "test"})
	if up := upHere(t, plan); len(up) > 0 {
		t.Errorf("left behind: %v", up)
	}
}
