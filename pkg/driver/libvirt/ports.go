package libvirt

import (
	"context"
	"encoding/xml"
	"fmt"
)

// Ports returns the host's network interfaces that lead to a copy, such as "one-7-0". It needs the whole XML, so it does not work
// with Remote.
func (h Host) Ports(ctx context.Context, c Copy) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, Limit)
	defer cancel()
	out, err := virsh(ctx, h.Run, "dumpxml", fmt.Sprint(c.DomainID))
	if err != nil {
		return nil, err
	}
	var domain struct {
		Targets []struct {
			Device string `xml:"dev,attr"`
		} `xml:"devices>interface>target"`
	}
	if err := xml.Unmarshal(out, &domain); err != nil {
		return nil, fmt.Errorf("read a domain of libvirt: %w", err)
	}
	var names []string
	for _, target := range domain.Targets {
		names = append(names, target.Device)
	}
	return names, nil
}
