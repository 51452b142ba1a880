//go:build cgo && lab

package main

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
)

// The monitors send no map to an OSD that they have marked down, and none to an idle client. Both then go on with the old one.
func TestInspectionAsNewClientNoticesOSDsThatAreMarkedDown(t *testing.T) {
	dir, err := os.MkdirTemp("", "keepone-ceph-") // t.TempDir is too long for the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	own, err := cephtest.Start(dir) // no other test could use it afterwards
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = own.Stop() })
	run := func(tool string, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if out, err := own.Run(ctx, tool, args...); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	volume := spec()
	connection := helper.NewControl(helpers(t), own.Client("ha"))
	t.Cleanup(connection.Close)
	inspect := func(asNewClient bool) error {
		_, err := request(t, connection, helper.Request{Limit: 12 * time.Second, Inspect: &helper.Inspect{Volume: volume, AsNewClient: asNewClient}})
		return err
	}

	run("rbd", "create", "--size", "64M", volume.Name())
	run("ceph", "osd", "set", "noup")
	if err := inspect(true); err != nil {
		t.Fatal(err)
	}
	run("ceph", "osd", "down", "0")
	t.Logf("with the old map: %v", inspect(false))
	wantCode(t, inspect(true), fault.CodeCephAway)
}
