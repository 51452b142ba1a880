// Package web is the web page of a cluster. This package is its part in keeponed: it keeps the tokens,
// and decides what the owner of a token may do. Below it:
//
//	launch  starts keepone-web, and gives it certificates
//	server  the program keepone-web: logins, live pages, actions
//	page    its HTML
//
// keepone-web faces the network, so keeponed trusts nothing that it sends but the token. A further
// method for the page needs a line in the table of TestWebRights.
//
// # The server and the page
//
// `keepone-web` runs as `nobody` with low priority, and can send `keeponed` only requests with a token. The one exception is the
// notice of a node that waits for the battery, which contains no name and no address. `keeponed` checks the role and the same
// conditions as for the command line. Many requests therefore slow the page down, but delay neither leases nor decisions (figures
// (docs/dev/bench.md#at-rest)). The cluster stores only the hash of a token, and requests that were made with a revoked token
// continue.
//
// The page receives only what has changed, and works without JavaScript by reloading. It loads nothing from other hosts, and other
// sites can neither embed it nor use its login. After 4 seconds without an update it turns grey, and after 8 it moves to another node,
// where it can be viewed without a login. Nodes link to `url`, to the address in `listen`, or to their first link if that is
// `0.0.0.0`. A session is signed with its token's hash, so that each node can issue and check one without a quorum. A logout is sent
// to all nodes at once, and each keeps it in a file until it is committed. The generated certificate changes every 90 days. If
// configured files become unusable, browsers get the last valid certificate or a generated one.
//
// The state comes from `keeponed` every second. Slower data is fetched in the background, and only while a page is open:
//
//   - VMs and hosts: 20 s, or 100 times as long as the last reading took, and at most 4 minutes. Sooner if the cluster has changed,
//     but never while VMs restart.
//   - Predictions for the services: 5 s, and when a service or a node changes. They expire after 10 s.
//   - Ceph's health: 15 s, and when a node is lost or returns.
//   - Ceph's daemons: 1 minute.
//   - Backups and snapshots: 5 minutes, and after each change.
//
// The first page after a pause waits up to 0.2 s for this data. With more than 1,000 VMs it does not wait, and the fetches start 0.5 s
// later, because they would compete with the rendering of that page.
//
// The node searches the VMs, and sends 15 at a time, so the page does not grow with the cloud. Which VMs are down comes from the
// replicated state, because a reading of OpenNebula is too old during a loss.
//
// A form records the state that it has shown. A move or a failover drill is refused if the service has another holder or epoch. A
// drain or undrain is refused after another one of the same node, and a change of maintenance mode after any other change of it. The
// result of an action is shown until a service, a node or maintenance mode changes, for at most 10 minutes. A drill continues if the
// browser is closed, and the serving node powers the drilled node on again.
package web
