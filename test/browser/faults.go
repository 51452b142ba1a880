package main

import (
	"encoding/json"
	"sync"

	chromelog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// faults are what Chromium reports about pages: errors of scripts, requests that failed, and what the
// content security policy has blocked.
type faults struct {
	mu   sync.Mutex
	list []string
}

func (f *faults) add(event any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		f.list = append(f.list, (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error())
	case *chromelog.EventEntryAdded:
		if e.Entry.Level == chromelog.EntryLevelError {
			f.list = append(f.list, e.Entry.Text+" "+e.Entry.URL)
		}
	}
}

// take returns the faults since the last call.
func (f *faults) take() (json.RawMessage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := append([]string{}, f.list...)
	f.list = nil
	return json.Marshal(list)
}
