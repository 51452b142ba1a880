package vmfiles

import (
	"crypto/rand"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles/store"
)

// keys contains a row for each front-end that has had a VM with a TPM. So neither a snapshot nor a backup of the volume contains
// the key of the copies in it.
var keys = table.Table[[]byte]{Name: "vm-files-keys", Secret: true}

// Settings is what the store in a front-end has to know of State.
type Settings struct {
	key  []byte
	turn string
}

// SettingsOf returns the settings for a front-end.
func SettingsOf(state *core.State, service core.ServiceName) Settings {
	row, _ := keys.Get(state, string(service))
	settings := Settings{key: row.Value}
	if turn := state.Services[service].TurnedBack; turn.Cause != "" {
		settings.turn = fmt.Sprintf("%d", turn.At)
	}
	return settings
}

// CreateKey returns the command that gives a front-end its key, or nil if it has one.
func CreateKey(state *core.State, service core.ServiceName) (core.Command, error) {
	if _, has := keys.Get(state, string(service)); has {
		return nil, nil
	}
	key := make([]byte, store.KeySize)
	rand.Read(key)
	return opennebula.PutOfService(state, keys, service, key, false)
}
