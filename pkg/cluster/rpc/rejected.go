package rpc

import (
	"bufio"
	"context"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

// IsRejectedBy reports whether another node proves its identity, and then closes the connection without a response. Every
// version does that to a node that was removed from the cluster. A daemon that is exiting may do it once. It returns false
// if the node is unreachable, or silent until ctx is done.
func (n *Node) IsRejectedBy(ctx context.Context, node core.NodeName) bool {
	conn, err := n.dialer.Dial(ctx, node, pki.ProtoNode) // the end of an older connection would prove nothing
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	err = writeFrame(conn, frame{ID: 1}) // a member gets the response that the method is unknown
	if err == nil {
		err = readFrame(bufio.NewReader(conn), &frame{})
	}
	return err != nil && ctx.Err() == nil && !isLinkFailure(err)
}
