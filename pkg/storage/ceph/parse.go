package ceph

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Question is a command to Ceph's monitors that only reads.
type Question struct {
	Command  string
	Optional bool // Parse works without the response if the key lacks the permission
}

// Questions are the commands whose responses Parse uses, in JSON. mon 'profile rbd' allows them.
var Questions = []Question{{askQuorum, false}, {askHosts, true}, {askMap, false}, {askTree, false}, {askRules, false}, {askSettings, true}}

const (
	askQuorum   = "quorum_status"
	askHosts    = "mon metadata"
	askMap      = "osd dump"
	askTree     = "osd tree"
	askRules    = "osd crush rule dump"
	askSettings = "config dump"
)

// Parse returns the layout from the responses to Questions, by command.
func Parse(answers map[string][]byte) (Layout, error) {
	var (
		quorum   quorumStatus
		hosts    []monitorHost
		osds     osdMap
		tree     crushTree
		rules    []crushRule
		database []databaseEntry
	)
	for question, into := range map[string]any{
		askQuorum: &quorum, askHosts: &hosts, askMap: &osds, askTree: &tree, askRules: &rules, askSettings: &database,
	} {
		answer, ok := answers[question]
		if !ok && slices.Contains(Questions, Question{question, true}) {
			continue
		}
		if err := Unmarshal(answer, into); err != nil {
			return Layout{}, fmt.Errorf("read Ceph's response to `%s`: %w", question, err)
		}
	}
	l := Layout{Monitors: quorum.monitors(hosts), OSDs: osds.osds(tree), Settings: map[string]string{}}
	for _, p := range osds.Pools {
		i := slices.IndexFunc(rules, func(r crushRule) bool { return r.ID == p.Rule })
		if i < 0 {
			return Layout{}, fmt.Errorf("pool %s has CRUSH rule %d, which Ceph does not list", p.Name, p.Rule)
		}
		copies, onHost := tree.place(rules[i], p.Size)
		left := tree.leftNow(rules[i], p.Size, osds.actingSets(p.ID))
		l.Pools = append(l.Pools, Pool{
			Name: p.Name, Size: p.Size, MinSize: p.MinSize, Copies: copies, OnHost: onHost, LeftNow: left,
			ReadLease: time.Duration(p.Options.ReadLease * float64(time.Second)),
		})
	}
	for _, s := range database {
		appliesToDaemons := s.Section == "global" || s.Section == "mon" || s.Section == "osd"
		if s.Mask == "" && appliesToDaemons {
			l.Settings[s.Name] = s.Value // global comes first, and the others take precedence
		}
	}
	return l, nil
}

type quorumStatus struct {
	Names  []string `json:"quorum_names"`
	Monmap struct {
		Mons []struct {
			Name   string
			Public addresses `json:"public_addrs"`
		}
	}
}

type monitorHost struct {
	Name string
	Host string `json:"hostname"`
}

func (q quorumStatus) monitors(hosts []monitorHost) []Monitor {
	var list []Monitor
	for _, m := range q.Monmap.Mons {
		found := Monitor{Name: m.Name, At: m.Public.ips(), InQuorum: slices.Contains(q.Names, m.Name)}
		for _, h := range hosts {
			if h.Name == m.Name {
				found.Host = h.Host
			}
		}
		list = append(list, found)
	}
	return list
}

// addresses are those of a daemon, one for each protocol.
type addresses struct {
	List []struct{ Addr string } `json:"addrvec"`
}

func (a addresses) ips() []netip.Addr {
	var ips []netip.Addr
	for _, one := range a.List {
		if at, err := netip.ParseAddrPort(one.Addr); err == nil && !slices.Contains(ips, at.Addr().Unmap()) {
			ips = append(ips, at.Addr().Unmap())
		}
	}
	return ips
}

type osdMap struct {
	Pools []struct {
		ID      int    `json:"pool"`
		Name    string `json:"pool_name"`
		Size    int
		MinSize int `json:"min_size"`
		Rule    int `json:"crush_rule"`
		Options struct {
			ReadLease float64 `json:"read_lease_interval"` // seconds
		}
	}
	OSDs []struct {
		ID     int `json:"osd"`
		Up     int
		In     int
		Public addresses `json:"public_addrs"`
	}
	Temporary []struct {
		Group string `json:"pgid"` // such as 2.1f in pool 2
		OSDs  []int
	} `json:"pg_temp"`
}

// actingSets returns the OSDs of each placement group of a pool that is not served where CRUSH places it.
func (m osdMap) actingSets(pool int) [][]int {
	var sets [][]int
	for _, t := range m.Temporary {
		if strings.HasPrefix(t.Group, strconv.Itoa(pool)+".") {
			sets = append(sets, t.OSDs)
		}
	}
	return sets
}

// osds returns the OSDs that may have data. Those that are out have none after a while.
func (m osdMap) osds(tree crushTree) []OSD {
	var list []OSD
	for _, o := range m.OSDs {
		if o.In == 1 {
			list = append(list, OSD{ID: o.ID, Host: tree.hostOf(o.ID), At: o.Public.ips(), Up: o.Up == 1})
		}
	}
	return list
}

type databaseEntry struct {
	Section, Name, Value, Mask string
}
