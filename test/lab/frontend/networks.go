package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// networksFile contains the <VNET> elements of the virtual networks. Without it there are none.
const networksFile = "/var/lib/one/networks.xml"

// networkPool responds to one.vnpool.info, which needs a filter and a range of IDs.
func networkPool(call methodCall) (any, error) {
	for i := 1; i <= 3; i++ {
		if _, err := call.number(i); err != nil {
			return nil, err
		}
	}
	networks, err := os.ReadFile(networksFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read virtual networks: %w", err)
	}
	return "<VNET_POOL>" + string(networks) + "</VNET_POOL>", nil
}
