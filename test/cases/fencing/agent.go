package fencing

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const deviceBound = 45 * time.Second // of a failover by Python programs on a busy machine

var bmcSection = regexp.MustCompile(`(?s)\[node\.bmc\].*?\n\n`)

// setDevices applies the document with another text in place of each node's [node.bmc].
func setDevices(ctx context.Context, c *harness.Cluster, text func(n *lab.Node, bmc string) string) error {
	const file = "/etc/keepone/devices.toml"
	nodes, n := c.Nodes(), c.AnyUp()
	document := bmcSection.ReplaceAllStringFunc(c.Document, func(bmc string) string {
		defer func() { nodes = nodes[1:] }()
		return text(nodes[0], strings.TrimSuffix(bmc, "\n")) + "\n"
	})
	if err := harness.Write(n, file, document); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "config", "apply", file, "--yes"); err != nil {
		return err
	}
	out, err := c.Keepone(ctx, n, "config", "show", "--document")
	if err == nil && (strings.Contains(out, n.BMC().Password) || strings.Contains(out, "hush")) {
		err = errors.New("the cluster document has a secret in plain text")
	}
	return err
}

// checks waits until `keepone fence check` has these words, whatever its exit code.
func checks(ctx context.Context, c *harness.Cluster, words ...string) func() error {
	return func() error {
		return harness.Await(ctx, deviceBound, "fence check", func() error {
			out, _ := c.Keepone(ctx, c.AnyUp(), "fence", "check", "--all")
			return harness.Contains("fence check", strings.Join(strings.Fields(out), " "), words)
		})
	}
}

// poweredOffBy lets the holder hang. It must be powered off, with a proof that has these words.
func poweredOffBy(ctx context.Context, c *harness.Cluster, before func(*lab.Node), words ...string) func() error {
	return func() error {
		if err := c.AwaitSettled(ctx); err != nil {
			return err
		}
		t, err := c.FailOver(ctx, deviceBound, func(ctx context.Context, n *lab.Node) error { before(n); return n.Pause(ctx) })
		if err != nil {
			return err
		}
		if t.From.IsUp() {
			return fmt.Errorf("%s is still on", t.From.Name)
		}
		c.Logf("the failover took %.1f s", t.Took().Seconds())
		return errors.Join(harness.NothingLost(t.Verdict), c.Says(ctx, t.To, []string{"history", "--all"}, words...))
	}
}

// withIPMILan has only the stock agent for the lab's BMCs. It can't tell whose BMC it has.
func withIPMILan(ctx context.Context, c *harness.Cluster) error {
	devices := func(password, more string) func() error {
		return func() error {
			return setDevices(ctx, c, func(n *lab.Node, _ string) string {
				return fmt.Sprintf("[node.fence]\nagent = \"fence_ipmilan\"\n%soptions = { ip = %q, username = %q, password = %q, lanplus = true, cipher = 3 }\n",
					more, n.BMC().Address, n.BMC().User, cmp.Or(password, n.BMC().Password))
			})
		}
	}
	return harness.InTurn(
		devices("hush", ""), checks(ctx, c, "3 of 3 nodes can't be fenced", "read power from fence_ipmilan"),
		devices("", ""), checks(ctx, c, harness.CanBeFenced, "its fence_ipmilan can't prove which machine it powers off"),
		devices("", "tested = true\n"), checks(ctx, c, harness.CanBeFenced),
		func() error { return c.AwaitSaid(ctx, deviceBound, c.AnyUp(), []string{"status"}, "Nothing is wrong.") },
		poweredOffBy(ctx, c, func(*lab.Node) {}, "fence_ipmilan", "checked) read off twice"),
	)
}

// redfish serves a system for each node, with the GUID of its BMC. It returns the options of a device.
func redfish(ctx context.Context, c *harness.Cluster) (options func(*lab.Node) string, stop func(), err error) {
	return redfishBehind(ctx, c, nil, func(service http.Handler) http.Handler { return service })
}

// redfishBehind is redfish with a handler before the service. config may be nil.
func redfishBehind(ctx context.Context, c *harness.Cluster, config *tls.Config, front func(http.Handler) http.Handler) (options func(*lab.Node) string, stop func(), err error) {
	routes := http.NewServeMux()
	for _, n := range c.Nodes() {
		system := "/redfish/v1/Systems/" + n.Name
		routes.HandleFunc("GET "+system, func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(map[string]any{
				"UUID": n.BMC().GUID, "PowerState": map[bool]string{true: "On", false: "Off"}[n.IsUp()],
				"Actions": map[string]any{"#ComputerSystem.Reset": map[string]string{"target": system + "/reset"}},
			})
		})
		routes.HandleFunc("POST "+system+"/reset", func(w http.ResponseWriter, r *http.Request) {
			var ask struct{ ResetType string }
			_ = json.NewDecoder(r.Body).Decode(&ask)
			if do := map[string]func(context.Context) error{"ForceOff": n.PowerCut, "On": n.PowerOn}[ask.ResetType]; do == nil || do(ctx) != nil {
				w.WriteHeader(http.StatusBadRequest)
			}
		})
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", lab.LabAddress+":0")
	if err != nil {
		return nil, nil, err
	}
	server := &httptest.Server{Listener: l, TLS: config, Config: &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "hush" {
			http.Error(w, "{}", http.StatusUnauthorized)
			return
		}
		front(routes).ServeHTTP(w, r)
	})}}
	server.StartTLS()
	return func(n *lab.Node) string {
		return fmt.Sprintf("agent = \"fence_redfish\"\noptions = { ip = %q, ipport = %d, username = \"root\", password = \"hush\", ssl_insecure = true, systems_uri = %q }\n",
			lab.LabAddress, l.Addr().(*net.TCPAddr).Port, "/redfish/v1/Systems/"+n.Name)
	}, server.Close, nil
}

// withRedfish first gives each node the system of the next one. Then the devices are right, and a drill powers
// a node off and on.
func withRedfish(ctx context.Context, c *harness.Cluster) error {
	options, stop, err := redfish(ctx, c)
	if err != nil {
		return err
	}
	defer stop()
	devices := func(shift int) func() error {
		return func() error {
			return setDevices(ctx, c, func(n *lab.Node, _ string) string {
				return fmt.Sprintf("[node.fence]\nguid = %q\n%s", n.BMC().GUID, options(c.Nodes()[(n.Index-1+shift)%len(c.Nodes())]))
			})
		}
	}
	return harness.InTurn(
		devices(1), checks(ctx, c, "3 of 3 nodes can't be fenced", "is not this node's"),
		devices(0), checks(ctx, c, harness.CanBeFenced),
		func() error { _, err := c.Keepone(ctx, c.AnyUp(), "drill", "fence", "--yes"); return err },
		poweredOffBy(ctx, c, func(*lab.Node) {}, "fence_redfish", "matches) read off twice"),
	)
}

// withRedirect has BMCs that redirect each path to the one with a slash at its end. Their port is part of the address,
// and their password comes from a script.
func withRedirect(ctx context.Context, c *harness.Cluster) error {
	options, stop, err := redfishBehind(ctx, c, nil, func(service http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			path, hasSlash := strings.CutSuffix(r.URL.Path, "/")
			if !hasSlash {
				http.Redirect(w, r, path+"/", http.StatusPermanentRedirect)
				return
			}
			r.URL.Path = path
			service.ServeHTTP(w, r)
		})
	})
	if err != nil {
		return err
	}
	defer stop()
	const script = "/etc/keepone/bmc-password"
	port := regexp.MustCompile(`", ipport = (\d+)`)
	device := func(n *lab.Node, _ string) string {
		text := strings.Replace(options(n), `password = "hush"`, `password_script = "sh `+script+`"`, 1)
		return fmt.Sprintf("[node.fence]\nguid = %q\n%s", n.BMC().GUID, port.ReplaceAllString(text, `:$1"`))
	}
	return harness.InTurn(
		func() error {
			return harness.Each(c.Nodes(), func(n *lab.Node) error { return harness.Write(n, script, "echo hush\n") })
		},
		func() error { return setDevices(ctx, c, device) },
		checks(ctx, c, harness.CanBeFenced),
		poweredOffBy(ctx, c, func(*lab.Node) {}, "fence_redfish", "matches) read off twice"),
	)
}

// withDelay has options that act only on a power-off. delay is refused. power_wait fits into the limit, but the whole
// power-off does not, and every report says so.
func withDelay(ctx context.Context, c *harness.Cluster) error {
	devices := func(limit, option string) error {
		return setDevices(ctx, c, func(n *lab.Node, _ string) string {
			return fmt.Sprintf("[node.fence]\nagent = \"fence_ipmilan\"\ntested = true\nlimit = %q\n"+
				"options = { ip = %q, username = %q, password = %q, lanplus = true, cipher = 3, %s }\n",
				limit, n.BMC().Address, n.BMC().User, n.BMC().Password, option)
		})
	}
	if err := devices("10s", "delay = 15"); err == nil || !strings.Contains(err.Error(), "the option delay") {
		return errors.Join(errors.New("a device with delay is not refused for that option"), err)
	}
	const tooSlow = "too slow for a whole power-off"
	warns := func(command string) func() error {
		return func() error {
			return harness.Await(ctx, deviceBound, command, func() error {
				out, _ := c.Keepone(ctx, c.AnyUp(), command) // with a problem the exit code is 1
				return harness.Contains(command, strings.Join(strings.Fields(out), " "), []string{tooSlow, "power_wait"})
			})
		}
	}
	return harness.InTurn(
		func() error { return devices("9010ms", "power_wait = 9") },
		checks(ctx, c, harness.CanBeFenced, tooSlow), warns("status"), warns("doctor"),
	)
}

// withLevels has a second device behind each BMC, and the holder's BMC is dead.
func withLevels(ctx context.Context, c *harness.Cluster) error {
	options, stop, err := redfish(ctx, c)
	if err != nil {
		return err
	}
	defer stop()
	holder, _, err := c.Holder(ctx, c.AnyUp())
	return harness.InTurn(
		func() error {
			return errors.Join(err, setDevices(ctx, c, func(n *lab.Node, bmc string) string { return bmc + "[[node.fence]]\ntested = true\n" + options(n) }))
		},
		checks(ctx, c, harness.CanBeFenced),
		func() error { holder.BMC().StopAnswering(); return nil },
		checks(ctx, c, harness.CanBeFenced, holder.Name+": its fence devices do not all work"),
		func() error { return errors.Join(holder.BMC().Heal(ctx), checks(ctx, c, harness.CanBeFenced)()) },
		poweredOffBy(ctx, c, func(n *lab.Node) { n.BMC().StopAnswering() }, "fence_redfish", "checked) read off twice"),
	)
}

// withKey gives each BMC a K_g.
func withKey(ctx context.Context, c *harness.Cluster) error {
	const key = "hush-of-16-bytes"
	return harness.InTurn(
		func() error {
			return harness.Each(c.Nodes(), func(n *lab.Node) error { return n.BMC().SetKey(ctx, key) })
		},
		checks(ctx, c, "3 of 3 nodes can't be fenced", "check kg_key"),
		func() error {
			return setDevices(ctx, c, func(_ *lab.Node, bmc string) string { return fmt.Sprintf("%skg_key = %q\n", bmc, key) })
		},
		checks(ctx, c, harness.CanBeFenced), poweredOffBy(ctx, c, func(*lab.Node) {}, "BMC read off twice"),
	)
}
