package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// What people see of their VMs, their batteries and their rolls. Each case saves pictures.

// cloudNight is a night with six VMs. The browser shows the page of the holder.
type cloudNight struct {
	night
	plant  *harness.Plant
	estate *cloud.Estate
	victim *lab.Node // neither runs the front-end nor leads
}

func withCloud(play func(context.Context, cloudNight) error) func(context.Context, *harness.Cluster) error {
	return atNight(func(ctx context.Context, base night) (err error) {
		n := cloudNight{night: base, plant: &harness.Plant{Cluster: base.Cluster, Ctx: ctx}}
		stop, err := n.ObeyShutdowns(ctx, func(*lab.Node) bool { return true })
		if err != nil {
			return err
		}
		defer stop()
		if n.estate, err = cloud.AddEstate(ctx, n.Cluster, false, "kvm"); err != nil {
			return err
		}
		templates := [][]string{
			{"NAME = web1\nMEMORY = 16384", "NAME = dns\nMEMORY = 2048"},
			{"NAME = web2\nMEMORY = 16384", "NAME = git\nMEMORY = 8192"},
			{"NAME = ldap\nMEMORY = 4096", "NAME = wiki\nMEMORY = 8192"},
		}
		for i, node := range n.Nodes() {
			if err := n.createVMs(ctx, node, templates[i]...); err != nil {
				return err
			}
		}
		bystanders, err := n.estate.Bystanders(ctx)
		if err != nil {
			return err
		}
		n.victim = bystanders[0]
		err = harness.InTurn(n.logsInAt(n.holder), n.Awaits(cloud.RestartLimit, browser.Has("h1", "6 VMs run, all are protected")), n.recordStatements)
		if err == nil {
			err = play(ctx, n)
		}
		if n.plant.UPS != nil {
			n.plant.UPS.Stop()
		}
		return errors.Join(err, n.estate.RanOnce(ctx))
	})
}

// createVMs starts VMs that have an image in Ceph, as the storage fence requires.
func (n cloudNight) createVMs(ctx context.Context, node *lab.Node, templates ...string) error {
	ids, err := n.estate.Create(ctx, node, templates...)
	for _, id := range ids {
		err = errors.Join(err, n.AddVMDisk(ctx, id))
	}
	return err
}

func (n night) logsInAt(node *lab.Node) func() error {
	return func() error { return n.of(node).LogIn(n.token) }
}

// cardsAre is true when the page has so many cards.
func cardsAre(count int) string {
	return fmt.Sprintf(`document.querySelectorAll(".cards > li").length == %d`, count)
}

func tileOf(node *lab.Node) string { return fmt.Sprintf(`.tile[data-key="node %s"]`, node.Name) }

// listsVMs is true when the table has exactly these VMs.
func listsVMs(names ...string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("#vm-table bdi")].map((e) => e.textContent).sort().join() == %q`, strings.Join(names, ","))
}

// lostHostOnThePage shows a healthy cloud, then two VMs that can't leave their host, and then the loss of that host.
func lostHostOnThePage(ctx context.Context, n cloudNight) error {
	tile := tileOf(n.victim)
	return harness.InTurn(
		n.plant.ConfigureUPS(""), n.runs(ctx, n.holder, "volume", "snapshot", harness.Service, "--name", "before-upgrade"),
		n.Awaits(harness.FormLimit, browser.Has(".copies", "full")+" && "+browser.Has("#overview", "on mains")),
		func() error { return n.EncryptBackups(ctx, n.holder) },
		n.Sees(`document.body.innerText.includes("before-upgrade") && `+browser.Has("#overview a.out", "Open OpenNebula")),
		n.Sees(browser.Has(tile+" .forecast.good", "2 VMs would restart elsewhere")), n.Sees(browser.Has(tileOf(n.holder), "Front-end")),
		n.Sees(`!document.querySelector("#timeline .now, .cards .now")`), // a good installation has no red entry
		n.Awaits(cloud.RestartLimit, browser.Has(".todo", "Nothing is wrong")+" && "+browser.Has("#overview [data-key=Ceph]", "healthy")),
		n.IsAccessible, pictures(n.night.Visit, "healthy"), manualPicture(n.night.Visit, "web-cloud", 1000),
		n.Orders(browser.Order{Do: "type", In: "#q", Text: "WEB"}), n.Sees(listsVMs("web1", "web2")+` && document.activeElement.id == "q"`),

		func() error {
			_, err := n.estate.Create(ctx, n.victim, "NAME = db1\n"+cloud.OnLocalDatastore, "NAME = mail\nPCI = yes")
			return err
		},
		n.Orders(browser.Order{Do: "open", In: n.of(n.holder).URL}), n.Awaits(cloud.RestartLimit, browser.Has("h1", "8 VMs run, 6 are protected")),
		n.Sees(browser.Has(tile+" .forecast.soon", "2 VMs would stay down")), n.Sees(browser.Has("#vm-table bdi", "db1")),
		func() error { return n.matchesVMList(ctx) },
		n.clicks(tile+" .forecast"), n.Sees(browser.Has("#forecast", "2 VMs stay down: db1, mail")), n.Sees(browser.Has("#forecast", "2 VMs restart on")),
		func() error {
			return n.estate.AwaitOutput(ctx, "what-if --lose "+n.victim.Name, "2 would wait for "+n.victim.Name)
		},
		n.IsAccessible, pictures(n.night.Visit, "unprotected"),

		n.Orders(browser.Order{Do: "open", In: n.of(n.holder).URL}), n.recordStatements,
		func() error { return n.victim.PowerCut(ctx) },
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "2 VMs are down: db1, mail")+" && "+browser.Has(".cards", "keepone has restarted VMs")),
		n.Sees(cardsAre(1)), n.Sees(browser.Has(".steps", "Power "+n.victim.Name+" on")), n.Sees(browser.Has(".todo", "You have to act")),
		n.Sees(browser.Has("#timeline", n.victim.Name+" lost power")+" && "+browser.Has("#timeline .phases", "until the last virtual machine ran")),
		n.hasSaid("VMs are down", "Nothing is wrong"), n.Awaits(cloud.RestartLimit, browser.ListIsCurrent), n.IsAccessible, pictures(n.night.Visit, "lost-host"), manualPicture(n.night.Visit, "web-lost-host", 1000),
		func() error { return n.estate.AwaitBack(ctx, n.victim) },
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "8 VMs run")), n.Sees(`document.querySelectorAll("#timeline > li.now").length == 1 && `+browser.Lacks("so far")),
		n.Orders(browser.Order{Do: "click", In: "#timeline > li.now summary"}),
		n.Sees(browser.Has("#timeline > li.now .lanes", "db1")+" && "+browser.Has("#timeline > li.now .lanes", n.victim.Name)),
		pictures(n.night.Visit, "host-is-back"),
		func() error { _, err := n.Ceph(ctx, "osd", "set", "noscrub"); return err },
		n.Awaits(cloud.RestartLimit, browser.Has("#overview [data-key=Ceph]", "noscrub")),
	)
}

// matchesVMList compares the predictions in the table with those of `keepone vm list`.
func (n cloudNight) matchesVMList(ctx context.Context) error {
	const rows = `Object.fromEntries([...document.querySelectorAll("#vm-table tbody tr")].map((row) =>
		[row.querySelector("bdi").textContent, [2, 4, 5].map((i) => row.cells[i].textContent).join(", ")]))`
	fate := func(target string) string {
		if target == "" {
			return "stays down"
		}
		return "restarts on " + target
	}
	return harness.Await(ctx, cloud.RestartLimit, "the same predictions on the page and in the list", func() error {
		var list opennebula.VMList
		var got map[string]string
		if err := errors.Join(n.printedJSON(ctx, &list, "vm", "list", "--wait"), n.Evaluate(rows, &got)); err != nil {
			return err
		}
		want := map[string]string{}
		for _, vm := range list.VMs {
			want[vm.Name] = strings.Join([]string{vm.Host, fate(cmp.Or(vm.Target, vm.UnpluggedTarget)), fate(vm.UnpluggedTarget)}, ", ")
		}
		if len(want) == 0 || !maps.Equal(got, want) {
			return fmt.Errorf("the page has %q, and the list %q", got, want)
		}
		return nil
	})
}

// pulledPlugOnThePage loses a host with its BMC. One of its VMs has a disk outside Ceph, and waits for an operator.
func pulledPlugOnThePage(ctx context.Context, n cloudNight) error {
	confirm := "keepone fence confirm " + n.victim.Name
	return harness.InTurn(
		func() error {
			return errors.Join(n.createVMs(ctx, n.victim, "NAME = \"<b>files\"\nLAB_NFS = yes"), n.estate.AwaitAddressesKnown(ctx))
		},
		// The list takes a new reading. The page alone spends 1% of its time on readings, which can be minutes apart on a busy machine.
		func() error { return n.matchesVMList(ctx) },
		n.Awaits(cloud.RestartLimit, browser.Has(tileOf(n.victim)+" .forecast.soon", "If its plug is pulled, 1 VM would stay down")),
		func() error { return harness.CutWithBMC(ctx, n.victim) },
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "3 VMs may be down")), n.Sees(browser.Lacks("7 VMs run")+" && "+browser.Lacks("3 VMs run")),
		n.Awaits(cloud.RestartLimit, browser.Has(".steps", "To skip the wait")),
		n.Awaits(cloud.DefaultGuestsAfter+cloud.RestartLimit, browser.Has("h1", "1 VM may be down: <b>files")+" && "+browser.Has(".steps", confirm)), n.Sees(cardsAre(1)),
		n.Sees(browser.Has("#timeline > li.now", "so far")), n.Awaits(cloud.RestartLimit, browser.ListIsCurrent), n.IsAccessible, pictures(n.night.Visit, "pulled-plug"),
		n.runs(ctx, n.holder, "fence", "confirm", n.victim.Name, "--yes"),
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "7 VMs run")),
	)
}

// switchRebootOnThePage parts all nodes from each other for half a minute. The holder's page must not call for action, neither
// then nor afterwards, and its forecast must be right again.
func switchRebootOnThePage(ctx context.Context, n cloudNight) error {
	const reboot = 30 * time.Second
	others := n.Others(n.holder)
	return harness.InTurn(
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "6 VMs run")), n.recordStatements,
		func() error {
			return errors.Join(n.holder.Partition(ctx, others[0]), n.holder.Partition(ctx, others[1]), others[0].Partition(ctx, others[1]))
		},
		n.Awaits(reboot, browser.Has("h1", "Front-end is paused")+" && "+browser.Has(".cards .word", "May pass")),
		n.IsAccessible, pictures(n.night.Visit, "paused"),
		func() error { return harness.Pass(ctx, reboot/2) },
		func() error { return harness.Each(n.Nodes(), func(node *lab.Node) error { return node.Heal(ctx) }) },
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "6 VMs run")+" && "+browser.ListIsCurrent),
		n.Sees(browser.Lacks("would stay down")+" && "+browser.Lacks("would be down")),
		func() error { return n.matchesVMList(ctx) },
		n.hasSaid("Front-end is paused", "You have to act"), n.hasSaid("may pass by itself", "Front-end is down"),
	)
}

// blackoutOnThePage cuts the power of two nodes, and later that of the third one. The timeline has one entry, with the time that
// users have waited.
func blackoutOnThePage(ctx context.Context, n cloudNight) error {
	const gap = 10 * time.Second
	var cut time.Time
	return harness.InTurn(
		func() error {
			cut = time.Now()
			return harness.Each(n.Others(n.holder), func(node *lab.Node) error { return node.PowerCut(ctx) })
		},
		func() error {
			return errors.Join(harness.Pass(ctx, gap), n.holder.PowerCut(ctx), harness.Pass(ctx, gap))
		},
		func() error { return harness.Each(n.Nodes(), func(node *lab.Node) error { return node.PowerOn(ctx) }) },
		func() error { return n.estate.AwaitVMs(ctx, n.estate.All, nil) },
		func() error { return n.reportsDowntimeSince(ctx, cut, 2*gap) },
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "6 VMs run")+" && "+browser.Has("#timeline > li.now", "Blackout")+" && "+browser.Lacks("so far")),
		n.Sees(`document.querySelectorAll("#timeline > li:is(.now, .soon)").length == 1`), n.Sees(browser.Has("#timeline .phases", "Blackout")),
		n.IsAccessible, pictures(n.night.Visit, "blackout"),
	)
}

// reportsDowntimeSince checks that the newest incident has the front-end and the VMs of each node down for at least some time.
func (n cloudNight) reportsDowntimeSince(ctx context.Context, cut time.Time, least time.Duration) error {
	return harness.Await(ctx, cloud.RestartLimit, "the downtimes of the incident", func() error {
		var list notify.IncidentList
		if err := n.printedJSON(ctx, &list, "history", "--incidents"); err != nil {
			return err
		}
		newest := list.Incidents[len(list.Incidents)-1]
		isTooShort := func(d notify.Downtime) bool { return d.Open || d.Seconds < least.Seconds() }
		if len(newest.Down) != 1+len(n.Nodes()) || slices.ContainsFunc(newest.Down, isTooShort) {
			return fmt.Errorf("%s after the cut, the newest incident is %+v", time.Since(cut), newest)
		}
		return nil
	})
}

// printedJSON decodes the output of a command on the holder.
func (n cloudNight) printedJSON(ctx context.Context, into any, args ...string) error {
	out, err := n.holder.Exec(ctx, slices.Concat([]string{n.Program()}, args, []string{"-o", "json"})...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), into)
}

// batteryOnThePage empties the battery. Then one node boots, and waits for the charge.
func batteryOnThePage(_ context.Context, n cloudNight) error {
	p := n.plant
	const needsCharge = "keepone power on"
	opens := func() error {
		return harness.Await(p.Ctx, harness.FormLimit, "the page", n.Orders(browser.Order{Do: "open", In: n.of(n.holder).URL}))
	}
	return harness.InTurn(
		p.ConfigureUPS(""), p.Battery("OB", 64),
		n.Awaits(harness.PlanBound, browser.Has("h1", "On battery: 64%, 12 minutes")), n.Sees(cardsAre(1)+" && "+browser.Lacks("Nothing is urgent")),
		n.Sees(browser.Has(".marks", "keepone shuts down the VMs")), n.IsAccessible, pictures(n.night.Visit, "on-battery"), manualPicture(n.night.Visit, "web-battery", 560),
		p.Battery("OB LB", 10), p.OnlyOn(harness.PlanBound),
		n.hasSaid("The battery is low, so the cluster is shutting down", "You have to act"),

		p.Battery("OL", 30), p.SwitchOn(n.holder), opens,
		n.Awaits(harness.PlanBound, browser.Has("h1", "The start waits for the battery")+" && "+browser.Has("main", "30% of the 50%")), n.Sees(browser.Has(".steps", needsCharge)),
		n.Sees(browser.Lacks("operator")+" && "+browser.Lacks("aintenance mode")), pictures(n.night.Visit, "waiting-for-charge"),

		p.Battery("OL", 80), p.Shows(harness.PlanBound, "power status", harness.RunsAgain), // the page then finds its way back by itself
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "6 VMs run")), n.Sees(browser.Has("#timeline > li.now", "the battery ran low")),
		n.Sees(`document.querySelectorAll("#timeline > li:is(.now, .soon)").length == 1`), pictures(n.night.Visit, "after-the-outage"),
		func() error { return noFaultsBut(n.night.Visit, "status of 503") }, // the node could not check the token without a leader
	)
}

// haltedRollOnThePage has a command that fails on the second node.
func haltedRollOnThePage(_ context.Context, n cloudNight) error {
	const script = "/var/lib/keepone/update"
	p := n.plant
	first, fails := n.Others(n.holder)[0], n.Others(n.holder)[1]
	return harness.InTurn(
		func() error {
			return errors.Join(
				harness.Write(first, script, "touch /run/reboot-required\n"), harness.Write(fails, script, "echo No space left on device; exit 100\n"), harness.Write(n.holder, script, "true\n"))
		},
		p.Prints(n.holder, "roll --yes --no-wait -- sh "+script, true),
		n.Awaits(harness.PlanBound, browser.Has("#roll-table", "now")+" && "+browser.Has(".todo", "planned work")),
		n.Awaits(2*harness.PlanBound, browser.Has("h1", "The roll has halted at "+fails.Name)), n.hasSaid("A roll is at node 1 of 3", "attention"),
		n.Sees(cardsAre(1)+" && "+browser.Has(".cards", "No space left on device")+" && "+browser.Has(".steps", "keepone roll resume")),
		n.Sees(browser.Has(`#roll-table [data-key="`+first.Name+`"]`, "done")+" && "+browser.Has(`#roll-table [data-key="`+fails.Name+`"] [data-label=Command]`, "halted")),
		n.IsAccessible, pictures(n.night.Visit, "halted-roll"), manualPicture(n.night.Visit, "web-roll", 770),
		func() error { return harness.Write(fails, script, "true\n") },
		p.Prints(n.holder, "roll resume", true, "the roll is complete"),
		n.Awaits(cloud.RestartLimit, browser.Has("h1", "6 VMs run, all are protected")), n.Sees(browser.Has("#timeline", "Roll, complete")+` && !document.querySelector("#timeline > li.now")`),
	)
}
