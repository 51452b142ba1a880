package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestZone: a majority elects a leader that has each acknowledged record, and a single server accepts none.
func TestZone(t *testing.T) {
	t.Parallel()
	var pool []zoneServer
	var listeners []*httptest.Server
	for id := range 3 {
		listeners = append(listeners, httptest.NewUnstartedServer(nil))
		pool = append(pool, zoneServer{id: id, address: listeners[id].Listener.Addr().String()})
	}
	running := map[*raft]func(){}
	for id, listener := range listeners {
		store, err := openRecords(filepath.Join(t.TempDir(), "one.db"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(store.close)
		r, err := openRaft(store, id, pool)
		if err != nil {
			t.Fatal(err)
		}
		var stopped atomic.Bool
		listener.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, in *http.Request) {
			if !stopped.Load() {
				r.ServeHTTP(w, in)
			}
		})
		listener.Start()
		t.Cleanup(listener.Close)
		ctx, cancel := context.WithCancel(t.Context())
		var loop sync.WaitGroup
		loop.Go(func() { r.run(ctx) })
		running[r] = func() {
			stopped.Store(true)
			cancel()
			loop.Wait()
		}
		t.Cleanup(running[r])
	}
	first := awaitLeader(t, running)
	if err := first.commit(7); err != nil {
		t.Fatal(err)
	}
	for r := range running {
		if r != first && r.commit(8) == nil {
			t.Error("a follower accepts a record")
		}
	}
	running[first]()
	delete(running, first)
	second := awaitLeader(t, running)
	for r, stop := range running {
		if r != second {
			stop()
		}
	}
	if second.commit(9) == nil {
		t.Error("a leader without a majority accepts a record")
	}
	if list := second.store.answer([]string{"list"}); list != "7\nend\n" {
		t.Errorf("the second leader has the records %q", list)
	}
}

func awaitLeader(t *testing.T, servers map[*raft]func()) *raft {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		for r := range servers {
			if r.isReady() {
				return r
			}
		}
	}
	t.Fatal("no leader was elected")
	return nil
}
