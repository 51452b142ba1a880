package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
	"github.com/keepone-ha/keepone/pkg/network/segment"
)

// NoVLAN is the answer for a container whose port gets the bridge's default.
const NoVLAN = "none"

// surveyFunc is the type of segment.Describe.
type surveyFunc func(context.Context, segment.Segment) (segment.Survey, error)

// ChooseVLAN asks for the front-end's VLAN if the bridge has VLANs, or if the answers file contains one. It returns 0 for
// none.
func ChooseVLAN(ctx context.Context, a *dialogue.Answers, bridge string) (int, error) {
	return chooseVLAN(ctx, a, bridge, segment.Describe)
}

func chooseVLAN(ctx context.Context, a *dialogue.Answers, bridge string, survey surveyFunc) (int, error) {
	untagged, err := survey(ctx, segment.Segment{Bridge: bridge})
	if err != nil {
		return 0, err
	}
	q := dialogue.Question{Key: "vlan", Text: "VLAN of the front-end on " + bridge + ", or " + NoVLAN}
	_, given := a.Given[q.Key]
	_, earlier := a.Earlier[q.Key]
	isUnchecked := earlier && !untagged.Exists // the bridge is created later, and the answer must not get lost
	if !untagged.TakesVLAN && !given && !isUnchecked {
		return 0, nil
	}
	if untagged.Isolated {
		q.Source = "no uplink carries the default VLAN of " + bridge
	} else {
		q.Proposal, q.Source = NoVLAN, "the default VLAN of "+bridge
	}
	q.Check = func(text string) error {
		vlan, err := parseVLAN(text)
		if err != nil || vlan == 0 || !untagged.Exists {
			return err
		}
		found, err := survey(ctx, segment.Segment{Bridge: bridge, VLAN: vlan})
		switch {
		case err != nil:
			return err
		case !found.TakesVLAN:
			return fmt.Errorf("%s can't put a port into a VLAN of your choice. Answer %s, or use a VLAN-aware bridge", bridge, NoVLAN)
		case found.Isolated:
			return fmt.Errorf("no uplink of %s carries VLAN %d. Add the VLAN to the uplink first", bridge, vlan)
		}
		return nil
	}
	text, err := a.Text(ctx, q)
	if err != nil {
		return 0, err
	}
	return parseVLAN(text)
}

func parseVLAN(text string) (int, error) {
	switch text {
	case NoVLAN:
		return 0, nil
	case "":
		return 0, errors.New("a VLAN is needed")
	}
	vlan, err := strconv.Atoi(text)
	if err != nil || vlan < 1 || vlan > config.HighestVLAN {
		return 0, fmt.Errorf("%s is not a VLAN ID. Use a number from 1 to %d, or %s", text, config.HighestVLAN, NoVLAN)
	}
	return vlan, nil
}

// OwnNetwork returns this machine's addresses in a segment, and its default gateway there. It may have neither.
func OwnNetwork(ctx context.Context, s segment.Segment) (own []netip.Prefix, gateway netip.Addr, err error) {
	host, err := hostnet.Read()
	if err != nil {
		return nil, gateway, err
	}
	found, err := segment.Describe(ctx, s)
	for _, device := range found.Devices {
		addresses, router := host.Network(device)
		own = append(own, addresses...)
		if !gateway.IsValid() {
			gateway = router
		}
	}
	return own, gateway, err
}

// proposals returns the bridges of both kinds that lead to other machines. One with the default route is first.
func proposals(host hostnet.Host, switches []segment.SwitchBridge) []string {
	hasRoute := func(device string) bool {
		_, gateway := host.Network(device)
		return gateway.IsValid()
	}
	var first, rest []string
	for _, b := range switches {
		if slices.ContainsFunc(b.Devices, hasRoute) {
			first = append(first, b.Name)
		} else {
			rest = append(rest, b.Name)
		}
	}
	return slices.Concat(first, host.Bridges(), rest)
}
