package cephconf

import (
	"context"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// readTimeout is for ceph-conf, which only reads the file, and needs some milliseconds.
const readTimeout = 10 * time.Second

// Value returns the value that an option has for a user, without "client.", in a ceph.conf. It asks Ceph's own parser, because the
// result depends on sections, quotes, continued lines and variables. It returns "" if the file or the program can't be used, which
// Ceph's programs and library report themselves.
func Value(ctx context.Context, conf, user, option string) string {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	out, err := program.Output(ctx, "ceph-conf", "--conf", conf, "--id", user, "--show-config-value", option)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// MonHost returns the Value of mon_host.
func MonHost(ctx context.Context, conf, user string) string {
	return Value(ctx, conf, user, "mon_host")
}
