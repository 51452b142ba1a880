package main

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/volume"
)

func TestGrownText(t *testing.T) {
	t.Parallel()
	for want, grown := range map[string]volume.Grown{
		"Done: the volume of one and its file system have grown from 1 GiB to 2 GiB.":                       {Was: 1 << 30, Size: 2 << 30, FileSystem: true},
		"Done: the volume of one has grown from 1 GiB to 2 GiB. Its file system grows with the next start.": {Was: 1 << 30, Size: 2 << 30},
		"The volume of one and its file system are 2 GiB.":                                                  {Was: 2 << 30, Size: 2 << 30, FileSystem: true},
		"The volume of one is 2 GiB. Its file system grows with the next start if it is smaller.":           {Was: 2 << 30, Size: 2 << 30},
	} {
		if got := grownText("one", grown); got != want {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}

func TestStoreKeys(t *testing.T) {
	got := storeKeys([]string{"HOME=/root", "AWS_ACCESS_KEY_ID=keepone", "B2_ACCOUNT_KEY=a=b", "MY_AWS_KEY=x", "RESTIC_REST_PASSWORD=c", "RESTIC_PASSWORD=d"})
	if want := "AWS_ACCESS_KEY_ID=keepone\nB2_ACCOUNT_KEY=a=b\nRESTIC_REST_PASSWORD=c"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
