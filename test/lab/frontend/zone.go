package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const onedConf = "/etc/one/oned.conf"

// zoneServer is an entry of the zone's SERVER_POOL.
type zoneServer struct {
	id            int
	name, address string // the address has a port
}

// serverPool is a file with a line "ID NAME HOST:PORT" for each server. oned keeps this list in its database.
type serverPool string

func (p serverPool) read() ([]zoneServer, error) {
	text, err := os.ReadFile(string(p))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read servers: %w", err)
	}
	var all []zoneServer
	for line := range strings.Lines(string(text)) {
		var s zoneServer
		if _, err := fmt.Sscan(line, &s.id, &s.name, &s.address); err != nil {
			return nil, fmt.Errorf("read servers: %q: %w", line, err)
		}
		all = append(all, s)
	}
	return all, nil
}

// info is one.zone.info. A single front-end lists the servers too, although it ignores them.
func (p serverPool) info(methodCall) (any, error) {
	servers, err := p.read()
	var list strings.Builder
	for _, s := range servers {
		fmt.Fprintf(&list, "<SERVER><ENDPOINT><![CDATA[http://%s/RPC2]]></ENDPOINT><ID><![CDATA[%d]]></ID><NAME><![CDATA[%s]]></NAME></SERVER>", s.address, s.id, s.name)
	}
	return "<ZONE><ID>0</ID><NAME>OpenNebula</NAME><STATE>0</STATE><SERVER_POOL>" + list.String() + "</SERVER_POOL></ZONE>", err
}

// delete is one.zone.delserver.
func (p serverPool) delete(call methodCall) (any, error) {
	id, err := call.number(2)
	if err != nil {
		return nil, err
	}
	servers, err := p.read()
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(servers, func(s zoneServer) bool { return s.id == id }) {
		return nil, refusal{codeAction, -1, "SERVER not found in zone"}
	}
	var kept strings.Builder
	for _, s := range servers {
		if s.id != id {
			fmt.Fprintln(&kept, s.id, s.name, s.address)
		}
	}
	return 0, os.WriteFile(string(p), []byte(kept.String()), 0o644)
}

// zoneConfig is the part of oned.conf that makes a front-end a server of a zone.
type zoneConfig struct {
	serverID                 int      // -1: a single front-end
	leaderHook, followerHook []string // empty: none
}

var (
	confComment  = regexp.MustCompile(`#.*`)
	confServerID = regexp.MustCompile(`SERVER_ID\s*=\s*(-?\d+)`)
	confRaftHook = regexp.MustCompile(`RAFT_(LEADER|FOLLOWER)_HOOK\s*=\s*\[\s*COMMAND\s*=\s*"([^"]+)",\s*ARGUMENTS\s*=\s*"([^"]*)"`)
)

func readZoneConfig(path, dir string) (zoneConfig, error) {
	c := zoneConfig{serverID: -1}
	file, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return c, fmt.Errorf("read configuration: %w", err)
	}
	text := confComment.ReplaceAllString(string(file), "")
	if match := confServerID.FindStringSubmatch(text); match != nil {
		c.serverID, _ = strconv.Atoi(match[1])
	}
	for _, match := range confRaftHook.FindAllStringSubmatch(text, -1) {
		argv := append([]string{filepath.Join(dir, "remotes/hooks", match[2])}, strings.Fields(match[3])...)
		if match[1] == "LEADER" {
			c.leaderHook = argv
		} else {
			c.followerHook = argv
		}
	}
	return c, nil
}

// runHooks runs the hook for each change of the leadership, one at a time. No hook runs when ctx is done, so a leader
// that stops keeps the floating address, like an oned that is killed.
func (c zoneConfig) runHooks(ctx context.Context, isLeader <-chan bool) {
	for {
		argv := c.followerHook
		select {
		case <-ctx.Done():
			return
		case leads := <-isLeader:
			if leads {
				argv = c.leaderHook
			}
		}
		if len(argv) == 0 {
			continue
		}
		if out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "Raft hook %s: %v: %s\n", argv, err, out)
		}
	}
}

// joinZone makes the front-end a server of its zone, if it has a SERVER_ID. Otherwise the result is nil, and records
// of the log that were not applied are ignored, as oned ignores them. leave must be called before the database closes.
func joinZone(ctx context.Context, log *records, dir string) (r *raft, leave func(), err error) {
	config, err := readZoneConfig(onedConf, dir)
	if err != nil || config.serverID < 0 {
		return nil, func() {}, err
	}
	servers, err := serverPool(filepath.Join(dir, "servers")).read()
	if err != nil {
		return nil, nil, err
	}
	if r, err = openRaft(log, config.serverID, servers); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { config.runHooks(ctx, r.roles) })
	running.Go(func() { r.run(ctx) })
	return r, func() {
		cancel()
		running.Wait()
		r.delayExit()
	}, nil
}

// delayExit takes as long as oned needs to stop. The followers of a leader begin an election before it has exited, and a
// candidate that no other server votes for never exits.
func (r *raft) delayExit() {
	r.mu.Lock()
	state := r.state
	r.mu.Unlock()
	switch state {
	case stateLeader:
		time.Sleep(2 * electionTimeout)
	case stateCandidate:
		time.Sleep(time.Hour)
	}
}

// zoneMethods returns the calls of a server of a zone. Only the leader handles more than these three. oned would
// forward some of the others.
func (r *raft) zoneMethods(single map[string]func(methodCall) (any, error)) map[string]func(methodCall) (any, error) {
	single["one.zone.raftstatus"] = func(methodCall) (any, error) { return r.status(), nil }
	if r.isReady() {
		return single
	}
	for name := range single {
		if name != "one.zone.raftstatus" && name != "one.zone.info" && name != "one.system.version" {
			single[name] = func(methodCall) (any, error) {
				return nil, refusal{codeInternal, -1, "this server is not a leader that has applied its log"}
			}
		}
	}
	return single
}
