package siteconfig

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// checkGroupPriority checks that only oneadmin can rank a group. The administrator of a group may change its other attributes.
func (s *Site) checkGroupPriority(ctx context.Context) []finding {
	const name, attribute = "GROUP_RESTRICTED_ATTR", "KEEPONE_PRIORITY"
	conf, text, err := s.readConf(ctx, oned.OnedConf)
	if err != nil || conf.Lists(name, attribute) {
		return nil // checkDatabase reports an error
	}
	line := fmt.Sprintf("%s = %q", name, attribute)
	found := note("group priority", "%s lacks %s, so the administrator of a group can rank its VMs above all others", oned.OnedConf, line)
	return []finding{found.withFix(func(ctx context.Context) (string, error) {
		if err := s.Files.Edit(ctx, oned.OnedConf, text, strings.TrimRight(text, "\n")+"\n"+line+"\n"); err != nil {
			return "", err
		}
		return fmt.Sprintf("Added %s to %s. It takes effect after `systemctl restart opennebula` in the container.", line, oned.OnedConf), nil
	})}
}
