// Package historytest helps to test that decisions depend only on the typed facts of events.
package historytest

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// WithPlaceholders decodes the history, and then replaces every sentence, free text and user name by a
// placeholder, in the records and in the returned State. Equal texts get equal placeholders.
func WithPlaceholders(s core.State) (core.State, []history.Record) {
	placeholders := map[string]string{"": ""}
	replace := func(text string) string {
		if _, isKnown := placeholders[text]; !isKnown {
			placeholders[text] = fmt.Sprintf("text%d", len(placeholders))
		}
		return placeholders[text]
	}
	records := history.DecodeAll(s.History)
	s.History = slices.Clone(s.History)
	for i := range records {
		r := &records[i]
		r.Reason = replace(r.Reason)
		r.Summary = replace(r.Summary)
		r.Detail = replace(r.Detail)
		r.By = replace(r.By)
		s.History[i] = r.Event
	}
	return s, records
}
