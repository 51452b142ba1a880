package oned

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// maxObjects limits how many objects of one response are read. It has room for millions of empty ones.
const maxObjects = 20_000

// parsePool calls add for each object of a pool, such as <HOST> in <HOST_POOL>. It holds one object at
// a time.
func parsePool[T any](payload, pool, object string, add func(T)) error {
	decoder := xmlrpc.NewDecoder(payload)
	root, objects := false, 0
	for {
		token, err := decoder.Token()
		if errors.Is(err, io.EOF) && root {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s is not XML (%s): %q", pool, xmlrpc.SyntaxError(err), xmlrpc.Excerpt(payload))
		}
		start, ok := token.(xml.StartElement)
		switch {
		case !ok:
		case !root && start.Name.Local != pool:
			return fmt.Errorf("response is not a %s: %q", pool, xmlrpc.Excerpt(payload))
		case !root:
			root = true
		case start.Name.Local != object:
			if err := decoder.Skip(); err != nil {
				return fmt.Errorf("read %s: %s", pool, xmlrpc.SyntaxError(err))
			}
		case objects == maxObjects:
			return fmt.Errorf("%s has more than %d objects", pool, maxObjects)
		default:
			objects++
			decoder.BeginObject()
			var one T
			if err := decoder.DecodeElement(&one, &start); err != nil {
				return fmt.Errorf("read a %s of OpenNebula: %s", object, xmlrpc.SyntaxError(err))
			}
			add(one)
		}
	}
}
