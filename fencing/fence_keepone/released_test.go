package main

import (
	"bytes"
	"testing"

	"github.com/keepone-ha/keepone/test/released"
)

// TestReleasedMetadata keeps the parameters and actions of the released versions's fence agent.
func TestReleasedMetadata(t *testing.T) {
	var text bytes.Buffer
	printMetadata(&text)
	released.Want(t, "testdata/released.txt", released.Metadata(t, "fence_keepone", text.Bytes()))
}
