// Package fence makes one attempt to fence one boot of a node. It runs the fence methods in parallel, as
// described in docs/dev/safety.md, and reports each proof at once. The methods are a power-off through the BMC, and a
// storage cut-off for each target. The daemon and the fence agent both use this package. It does not decide which
// node to fence, and a timeout or silence is never a proof (I3).
//
// # Fence devices
//
// keepone passes an agent's options on standard input. It seals each option whose name suggests a secret, such as `password`,
// `api_token` or `community`, and each URL with a password. Options that end in `_script`, `_file` or `_path` are not sealed. The
// status shows a machine's agent, but none of its options.
//
// keepone checks each device by these rules:
//
//   - Off: The action `status` must exit with 2 and print `Status: OFF`, twice. The exit code alone also means wrong arguments.
//   - Agent: It must switch power and know every option. Storage agents, `fence_sbd`, `fence_kdump`, `fence_dummy`, `fence_crosslink`
//     and `fence_aws_vpc_net` are refused.
//   - Speed: A power-off takes about three readings, or four with Redfish, plus `power_wait`. keepone warns if that exceeds `limit`,
//     based on the fastest of the last three readings.
//   - Trust: A device that reports off while its machine sends heartbeats is not trusted until it reports on while they arrive.
//   - Identity: For a machine without `[node.bmc]`, keepone compares the UUID of its first `fence_redfish` with the node's.
//   - Duplicates: The same agent, address and outlet can't be used twice, and a device can't have the address of another machine's
//     BMC.
//
// keepone requests a Redfish UUID with the agent's own Python library, because Go lacks the ciphers of some BMCs. It honors the
// agent's `ip = "HOST:PORT"` and `password_script`. It passes the system's path to the agent, which saves two requests per call. Each
// readiness check starts the agent, which is a Python program.
//
// A device that does not respond is skipped for 30 seconds. Outlets stay on when a machine fails or its BMC powers it off. A later
// level of outlets that reports on therefore refutes a proof (docs/dev/safety.md#refuted-proofs) only for 2 minutes after the same
// node has seen it come on, and otherwise counts like a BMC that does not respond. If a machine has only outlets, they refute their
// own proof, but not `keepone fence confirm`.
//
// keepone cycles outlets for a start only if it has shut the node down itself. It leaves them on if a BMC or a similar device
// responds, if the node sends heartbeats, or if its devices are not trusted. An agent that is not part of `fence-agents` counts as an
// outlet. A Wake-on-LAN packet is broadcast on each interface that has an address in the network of one of the node's links.
//
// # Timeouts
//
// Each wait has a timeout:
//
//   - One call of an agent: Its `limit`.
//   - One call of an IPMI BMC: 3 s without any response, and 18 s in total.
//   - A reading of a silent or fenced machine: Until each call has finished. It runs in the background, and delays only that machine's
//     VMs.
//   - The first attempt to power off: 15 s. Another node, which may reach the device, then tries.
//   - Later attempts: Five times the sum of the levels' `limit`, and at least 15 s. For a slow BMC, six times its slowest call, up to
//     60 s.
//
// A node makes one call at a time for each machine.
package fence
