package oned_test

import (
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

func TestSnapshotHasTheSameDetailsAsASingleCall(t *testing.T) {
	single := file(t, "vm.xml")
	pool := func([]string) any { return fmt.Sprint("<VM_POOL>", single(nil), "</VM_POOL>") }
	c := connect(t, answers{"one.vm.info": single, "one.vmpool.info": pool, "one.vmpool.infoextended": pool}, "pa<ss&")
	snapshot, err := c.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	vms, _ := snapshot.VMs(t.Context())
	wantVMs, err := c.VMs(t.Context())
	if err != nil || !reflect.DeepEqual(vms, wantVMs) {
		t.Fatalf("%+v, want %+v, %v", vms, wantVMs, err)
	}
	details, _ := snapshot.Details(t.Context(), vms[0].ID)
	want, err := c.Details(t.Context(), vms[0].ID)
	if err != nil || !reflect.DeepEqual(details, want) {
		t.Errorf("%+v, want %+v, %v", details, want, err)
	}
	if _, err := snapshot.Details(t.Context(), vms[0].ID+1); err == nil {
		t.Error("a VM that is not in the list has details")
	}
}

// The first three VMs are deleted after each page, which moves the later ones forward.
func TestSnapshotMissesNoVMBetweenPages(t *testing.T) {
	const total = 500
	calls := 0
	c := connect(t, answers{"one.vmpool.infoextended": func(arguments []string) any {
		offset, _ := strconv.Atoi(arguments[1])
		negativeSize, _ := strconv.Atoi(arguments[2])
		first := offset + 3*calls
		calls++
		var page strings.Builder
		for id := first; id < min(first-negativeSize, total); id++ {
			fmt.Fprintf(&page, "<VM><ID>%d</ID></VM>", id)
		}
		return "<VM_POOL>" + page.String() + "</VM_POOL>"
	}}, "pa<ss&")
	snapshot, err := c.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if vms, _ := snapshot.VMs(t.Context()); len(vms) != total || calls != 3 {
		t.Errorf("%d VMs in %d calls", len(vms), calls)
	}
}

func TestSnapshotRetriesWithASmallerPage(t *testing.T) {
	small := answers{"one.vmpool.infoextended": func(arguments []string) any {
		if arguments[2] != "-50" {
			t.Errorf("the second request has the range %v", arguments)
		}
		return "<VM_POOL/>"
	}}
	var hasResponded atomic.Bool
	c := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hasResponded.Swap(true) {
			small.ServeHTTP(w, r)
			return
		}
		_, _ = w.Write(make([]byte, 33<<20))
	}), "pa<ss&")
	if _, err := c.Snapshot(t.Context()); err != nil {
		t.Error(err)
	}
}
