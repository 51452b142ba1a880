package ceph

import (
	"bytes"
	"encoding/json"
	"errors"
	"regexp"
)

// stringOrNotFinite matches a whole JSON string, or a number that is not finite as C++ and Python print it.
var stringOrNotFinite = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\b(?:inf|nan|Infinity|NaN)\b`)

// Unmarshal is json.Unmarshal for the output of Ceph, which may contain numbers that JSON does not allow. Ceph 18 prints inf
// as the read balance of some pools, for example. Such a number is an error only if result has a numeric field for it.
func Unmarshal(output []byte, result any) error {
	return decodeWith(json.Unmarshal, output, result)
}

// UnmarshalFirst is like Unmarshal, but ignores what follows the first value. `osd blocklist ls` prints two lists.
func UnmarshalFirst(output []byte, result any) error {
	first := func(data []byte, result any) error { return json.NewDecoder(bytes.NewReader(data)).Decode(result) }
	return decodeWith(first, output, result)
}

func decodeWith(decode func([]byte, any) error, output []byte, result any) error {
	err := decode(output, result)
	if _, isMalformed := errors.AsType[*json.SyntaxError](err); !isMalformed {
		return err
	}
	quoted := stringOrNotFinite.ReplaceAllFunc(output, func(match []byte) []byte {
		if match[0] == '"' {
			return match
		}
		return []byte(`"` + string(match) + `"`)
	})
	return decode(quoted, result)
}
