package ovs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
)

// Switch is the state of all bridges of a machine.
type Switch struct {
	ports []port // sorted by name
}

// port is a row of the table Port. A bond is a port with several interfaces.
type port struct {
	name, bridge string
	mode         string // vlan_mode, or its default
	tag          int
	trunks       []int // empty: all VLANs
	isFakeBridge bool
	isOwn        bool // added by AddInternalPort
	interfaces   []device
}

// device is a row of the table Interface.
type device struct {
	name    string
	kind    string // "": a network device of the kernel
	driver  string // the kernel's driver of such a device
	peer    string // of a patch port
	failure string // why Open vSwitch can't use the device
	up      bool
	carrier bool
}

// Read returns the current state of all bridges.
func Read(ctx context.Context) (Switch, error) {
	query := func(table string, columns ...string) any {
		return map[string]any{"op": "select", "table": table, "where": []any{}, "columns": columns}
	}
	var results json.RawMessage
	err := call(ctx, databaseSocket(), "transact", []any{
		"Open_vSwitch",
		query("Bridge", "name", "ports"),
		query("Port", "_uuid", "name", "interfaces", "tag", "trunks", "vlan_mode", "fake_bridge", "external_ids"),
		query("Interface", "_uuid", "name", "type", "options", "status", "error", "admin_state", "link_state"),
	}, &results)
	if err != nil {
		return Switch{}, fmt.Errorf("ovsdb-server does not respond: %w", err)
	}
	s, err := parse(results)
	if err != nil {
		return Switch{}, fmt.Errorf("decode the response of ovsdb-server: %w", err)
	}
	return s, nil
}

// row has the columns of all three tables.
type row struct {
	ID         uuid `json:"_uuid"`
	Name       string
	Ports      set[uuid]
	Interfaces set[uuid]
	Tag        set[int]
	Trunks     set[int]
	Mode       set[string] `json:"vlan_mode"`
	FakeBridge bool        `json:"fake_bridge"`
	External   dictionary  `json:"external_ids"`
	Type       string
	Options    dictionary
	Status     dictionary
	Error      set[string]
	Admin      set[string] `json:"admin_state"`
	Link       set[string] `json:"link_state"`
}

// parse decodes the results of the transaction of Read.
func parse(text []byte) (Switch, error) {
	var tables []struct {
		Rows           []row
		Error, Details string
	}
	if err := json.Unmarshal(text, &tables); err != nil {
		return Switch{}, err
	}
	for _, table := range tables {
		if table.Error != "" {
			return Switch{}, fmt.Errorf("%s: %s", table.Error, table.Details)
		}
	}
	if len(tables) != 3 {
		return Switch{}, fmt.Errorf("it contains %d tables, expected 3", len(tables))
	}
	bridgeOf := map[uuid]string{}
	for _, r := range tables[0].Rows {
		for _, id := range r.Ports {
			bridgeOf[id] = r.Name
		}
	}
	devices := map[uuid]device{}
	for _, r := range tables[2].Rows {
		devices[r.ID] = r.device()
	}
	var s Switch
	for _, r := range tables[1].Rows {
		p := r.port(bridgeOf[r.ID])
		for _, id := range r.Interfaces {
			p.interfaces = append(p.interfaces, devices[id])
		}
		slices.SortFunc(p.interfaces, func(a, b device) int { return cmp.Compare(a.name, b.name) })
		s.ports = append(s.ports, p)
	}
	slices.SortFunc(s.ports, func(a, b port) int { return cmp.Compare(a.name, b.name) })
	return s, nil
}

func (r row) port(bridge string) port {
	mode := modeTrunk
	if len(r.Tag) > 0 {
		mode = modeAccess
	}
	return port{
		name: r.Name, bridge: bridge, mode: cmp.Or(r.Mode.first(), mode), tag: r.Tag.first(), trunks: r.Trunks,
		isFakeBridge: r.FakeBridge, isOwn: r.External[ownerKey] != "",
	}
}

func (r row) device() device {
	d := device{
		name: r.Name, kind: r.Type, driver: r.Status["driver_name"], peer: r.Options["peer"], failure: r.Error.first(),
		up: r.Admin.first() == "up", carrier: r.Link.first() == "up",
	}
	if d.kind == "system" {
		d.kind = ""
	}
	return d
}

// The types below are the notations of RFC 7047 §5.1.

// uuid is ["uuid", ID].
type uuid [2]string

// set is ["set", [ELEMENT, …]], or its only element.
type set[T any] []T

func (s *set[T]) UnmarshalJSON(text []byte) error {
	var pair []json.RawMessage
	if json.Unmarshal(text, &pair) == nil && len(pair) == 2 && string(pair[0]) == `"set"` {
		return json.Unmarshal(pair[1], (*[]T)(s))
	}
	*s = make(set[T], 1)
	return json.Unmarshal(text, &(*s)[0])
}

// first returns the value of an optional column, or the zero value.
func (s set[T]) first() (value T) {
	if len(s) > 0 {
		return s[0]
	}
	return value
}

// dictionary is ["map", [[KEY, VALUE], …]].
type dictionary map[string]string

func (d *dictionary) UnmarshalJSON(text []byte) error {
	var kind string
	var pairs [][2]string
	if err := json.Unmarshal(text, &[]any{&kind, &pairs}); err != nil {
		return err
	}
	if kind != "map" {
		return fmt.Errorf("found a %s, expected a map", kind)
	}
	*d = dictionary{}
	for _, pair := range pairs {
		(*d)[pair[0]] = pair[1]
	}
	return nil
}
