package crm

import (
	"context"
	"encoding/xml"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// Version changes with every change of the CIB, also of its status section.
type Version struct {
	XMLName    xml.Name `xml:"cib"`
	AdminEpoch int      `xml:"admin_epoch,attr"`
	Epoch      int      `xml:"epoch,attr"`
	Updates    int      `xml:"num_updates,attr"`
}

// ReadVersion reads the version of the present CIB.
func ReadVersion(ctx context.Context) (Version, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	out, err := program.Output(ctx, "cibadmin", "--query", "--no-children")
	if err != nil {
		return Version{}, fmt.Errorf("read the version of the CIB: %w", explain(err))
	}
	return ParseVersion(out)
}

// ParseVersion returns the version of a CIB.
func ParseVersion(cib []byte) (Version, error) {
	var v Version
	if err := xml.Unmarshal(cib, &v); err != nil {
		return Version{}, fmt.Errorf("read the version of the CIB: %w", err)
	}
	return v, nil
}
