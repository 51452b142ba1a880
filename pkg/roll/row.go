package roll

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// rowCommand returns the command that stores a roll, with an event unless that is empty.
func rowCommand(state *core.State, r plan.Roll, event core.Event) (core.SetRow, error) {
	command, err := plan.RollTable.Put(state, plan.Key, r)
	if err != nil {
		return command, err
	}
	if _, known := stepNamed(r.Step); !known {
		command.Value, err = keepUnknownFields(state, command.Value)
	}
	if event.Reason != "" {
		command.EventKind = core.EventRoll
		command.Reason = core.Truncate(event.Reason, core.MaxText-len("…"))
		command.Facts = event.Facts
	}
	return command, err
}

// keepUnknownFields returns a new value of the row with the fields of the stored one that this version does not know. A
// later version needs them to finish its step.
func keepUnknownFields(state *core.State, value string) (string, error) {
	known, err := json.Marshal(plan.CurrentRoll(state))
	if err != nil {
		return "", fmt.Errorf("encode the roll: %w", err)
	}
	fields := fieldsOf(state.Rows(plan.RollTable.Name)[plan.Key].Value)
	for name := range fieldsOf(string(known)) {
		delete(fields, name)
	}
	maps.Copy(fields, fieldsOf(value))
	merged, err := json.Marshal(fields)
	return string(merged), err
}

func fieldsOf(object string) map[string]json.RawMessage {
	fields := map[string]json.RawMessage{}
	_ = json.Unmarshal([]byte(object), &fields) // it was decoded or encoded as a Roll before
	return fields
}

// commit stores a roll unless it is unchanged, and reports whether the row now contains this value. It fails if the row
// has changed since state, and the next poll then starts from the new row.
func (c *Controller) commit(ctx context.Context, state *core.State, r plan.Roll, event core.Event) bool {
	command, err := rowCommand(state, r, event)
	isUnchanged := command.Value == state.Rows(plan.RollTable.Name)[plan.Key].Value // each event comes with a change
	if err == nil && !isUnchanged {
		command.Node = event.Node
		err = c.Commit(ctx, command)
	}
	if err != nil {
		c.Log.Debug("a step of the roll was not committed", "err", err)
	}
	return err == nil
}

// whatText is StartRoll.What for an event, which must leave room for the rest of its sentence.
func whatText(r plan.Roll) string {
	const rest = 400
	return core.Truncate(r.What(), core.MaxText-rest)
}

// hideArguments removes the arguments of the roll's command from a copy of State.
func hideArguments(state *core.State) {
	rows := state.Tables[plan.RollTable.Name]
	row, has := rows[plan.Key]
	if !has {
		return
	}
	fields := fieldsOf(row.Value)
	fields["Command"], _ = json.Marshal(plan.CurrentRoll(state).Public().Command) // strings can be encoded
	value, _ := json.Marshal(fields)                                              // each field is JSON
	row.Value = string(value)
	rows[plan.Key] = row
}
