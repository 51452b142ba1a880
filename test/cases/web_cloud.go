package cases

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
	"github.com/keepone-ha/keepone/test/lab"
)

// What people see of their VMs, their batteries and their rolls. Each case saves pictures.
func init() {
	add("web/cloud", kind{edit: scheduleBackups, takes: 2 * time.Minute}, withCloud(lostHostOnThePage))
	add("web/pulled-plug", kind{takes: time.Minute}, withCloud(pulledPlugOnThePage))
	add("web/blackout", kind{takes: time.Minute}, withCloud(blackoutOnThePage))
	add("web/battery", kind{takes: 2 * time.Minute}, withCloud(batteryOnThePage))
	add("web/halted-roll", kind{takes: time.Minute}, withCloud(haltedRollOnThePage))
}

// cloudNight is a night with six VMs. The browser shows the page of the holder.
type cloudNight struct {
	night
	plant  *plant
	estate *estate
	victim *lab.Node // neither runs the front-end nor leads
}

func withCloud(play func(context.Context, cloudNight) error) func(context.Context, *cluster) error {
	return atNight(func(ctx context.Context, base night) (err error) {
		n := cloudNight{night: base, plant: &plant{cluster: base.cluster, ctx: ctx}}
		stop, err := n.ObeyShutdowns(ctx, func(*lab.Node) bool { return true })
		if err != nil {
			return err
		}
		defer stop()
		if n.estate, err = addEstate(ctx, n.cluster, false, "kvm"); err != nil {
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
		bystanders, err := n.estate.bystanders(ctx)
		if err != nil {
			return err
		}
		n.victim = bystanders[0]
		err = inTurn(n.logsInAt(n.holder), n.awaits(restartLimit, has("h1", "6 VMs run, all are protected")), n.recordStatements)
		if err == nil {
			err = play(ctx, n)
		}
		if n.plant.ups != nil {
			n.plant.ups.Stop()
		}
		return errors.Join(err, n.estate.ranOnce(ctx))
	})
}

// createVMs starts VMs that have an image in Ceph, as the storage fence requires.
func (n cloudNight) createVMs(ctx context.Context, node *lab.Node, templates ...string) error {
	ids, err := n.estate.create(ctx, node, templates...)
	for _, id := range ids {
		err = errors.Join(err, n.AddGuestDisk(ctx, id))
	}
	return err
}

func (n night) logsInAt(node *lab.Node) func() error {
	return func() error { return n.of(node).logIn(n.token) }
}

func (w webVisit) awaits(timeout time.Duration, expression string) func() error {
	return func() error { return w.await(timeout, expression) }
}

// logPage logs the text of the page, which explains most failures.
func (w webVisit) logPage() {
	var text string
	err := w.evaluate("document.body.innerText", &text)
	w.Logf("the page (%v):\n%s", err, text)
}

// cardsAre is true when the page has so many cards.
func cardsAre(count int) string {
	return fmt.Sprintf(`document.querySelectorAll(".cards > li").length == %d`, count)
}

// lacks is true when the page does not show these words.
func lacks(words string) string { return fmt.Sprintf(`!document.body.innerText.includes(%q)`, words) }

var listIsCurrent = lacks("may be out of date")

func tileOf(node *lab.Node) string { return fmt.Sprintf(`.tile[data-key="node %s"]`, node.Name) }

// listsVMs is true when the table has exactly these VMs.
func listsVMs(names ...string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("#vm-table bdi")].map((e) => e.textContent).sort().join() == %q`, strings.Join(names, ","))
}

// lostHostOnThePage shows a healthy cloud, then two VMs that can't leave their host, and then the loss of that host.
func lostHostOnThePage(ctx context.Context, n cloudNight) error {
	tile := tileOf(n.victim)
	return inTurn(
		n.plant.addUPS(""), n.runs(ctx, n.holder, "volume", "snapshot", service, "--name", "before-upgrade"),
		n.awaits(formLimit, has(".copies", "full")+" && "+has("#overview", "on mains")),
		n.sees(`document.body.innerText.includes("before-upgrade") && `+has("#overview a.out", "Open OpenNebula")),
		n.sees(has(tile+" .forecast.good", "2 VMs would restart elsewhere")), n.sees(has(tileOf(n.holder), "Front-end")),
		n.sees(`!document.querySelector("#timeline .now, .cards .now")`), // a good installation has no red entry
		n.awaits(restartLimit, has(".todo", "Nothing is wrong")+" && "+has("#overview [data-key=Ceph]", "healthy")),
		n.isAccessible, n.pictures("healthy"), n.manualPicture("web-cloud", 1000),
		n.orders(browserOrder{Do: "type", In: "#q", Text: "WEB"}), n.sees(listsVMs("web1", "web2")+` && document.activeElement.id == "q"`),

		func() error {
			_, err := n.estate.create(ctx, n.victim, "NAME = db1\n"+onLocalDatastore, "NAME = mail\nPCI = yes")
			return err
		},
		n.orders(browserOrder{Do: "open", In: n.of(n.holder).url}), n.awaits(restartLimit, has("h1", "8 VMs run, 6 are protected")),
		n.sees(has(tile+" .forecast.soon", "2 VMs would stay down")), n.sees(has("#vm-table bdi", "db1")),
		func() error { return n.matchesVMList(ctx) },
		n.clicks(tile+" .forecast"), n.sees(has("#forecast", "2 VMs stay down: db1, mail")), n.sees(has("#forecast", "2 VMs restart on")),
		func() error {
			return n.estate.awaitOutput(ctx, "what-if --lose "+n.victim.Name, "2 would wait for "+n.victim.Name)
		},
		n.isAccessible, n.pictures("unprotected"),

		n.orders(browserOrder{Do: "open", In: n.of(n.holder).url}), n.recordStatements,
		func() error { return n.victim.PowerCut(ctx) },
		n.awaits(restartLimit, has("h1", "2 VMs are down: db1, mail")+" && "+has(".cards", "keepone has restarted VMs")),
		n.sees(cardsAre(1)), n.sees(has(".steps", "Power "+n.victim.Name+" on")), n.sees(has(".todo", "You have to act")),
		n.sees(has("#timeline", n.victim.Name+" lost power")+" && "+has("#timeline .phases", "until the last virtual machine ran")),
		n.hasSaid("VMs are down", "Nothing is wrong"), n.awaits(restartLimit, listIsCurrent), n.isAccessible, n.pictures("lost-host"), n.manualPicture("web-lost-host", 1000),
		func() error { return n.estate.awaitBack(ctx, n.victim) },
		n.awaits(restartLimit, has("h1", "8 VMs run")), n.sees(`document.querySelectorAll("#timeline > li.now").length == 1 && `+lacks("so far")),
		n.pictures("host-is-back"),
		func() error { _, err := n.Ceph(ctx, "osd", "set", "noscrub"); return err },
		n.awaits(restartLimit, has("#overview [data-key=Ceph]", "noscrub")),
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
	return await(ctx, restartLimit, "the same predictions on the page and in the list", func() error {
		var list opennebula.VMList
		var got map[string]string
		if err := errors.Join(n.printedJSON(ctx, &list, "vm", "list"), n.evaluate(rows, &got)); err != nil {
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
	return inTurn(
		func() error {
			return errors.Join(n.createVMs(ctx, n.victim, "NAME = \"<b>files\"\nLAB_NFS = yes"), n.estate.awaitAddressesKnown(ctx))
		},
		n.awaits(restartLimit, has(tileOf(n.victim)+" .forecast.soon", "If its plug is pulled, 1 VM would stay down")),
		func() error { return n.matchesVMList(ctx) },
		func() error { return cutWithBMC(ctx, n.victim) },
		n.awaits(restartLimit, has(".steps", "To skip the wait")),
		n.awaits(defaultGuestsAfter+restartLimit, has("h1", "1 VM may be down: <b>files")+" && "+has(".steps", confirm)), n.sees(cardsAre(1)),
		n.sees(has("#timeline > li.now", "so far")), n.awaits(restartLimit, listIsCurrent), n.isAccessible, n.pictures("pulled-plug"),
		n.runs(ctx, n.holder, "fence", "confirm", n.victim.Name, "--yes"),
		n.awaits(restartLimit, has("h1", "7 VMs run")),
	)
}

// blackoutOnThePage cuts the power of two nodes, and later that of the third one. The timeline has one entry, with the time that
// users have waited.
func blackoutOnThePage(ctx context.Context, n cloudNight) error {
	const gap = 10 * time.Second
	var cut time.Time
	return inTurn(
		func() error {
			cut = time.Now()
			return each(n.others(n.holder), func(node *lab.Node) error { return node.PowerCut(ctx) })
		},
		func() error { return errors.Join(pause(ctx, gap), n.holder.PowerCut(ctx), pause(ctx, gap)) },
		func() error { return each(n.Nodes(), func(node *lab.Node) error { return node.PowerOn(ctx) }) },
		func() error { return n.estate.awaitGuests(ctx, n.estate.all, nil) },
		func() error { return n.reportsDowntimeSince(ctx, cut, 2*gap) },
		n.awaits(restartLimit, has("h1", "6 VMs run")+" && "+has("#timeline > li.now", "Blackout")+" && "+lacks("so far")),
		n.sees(`document.querySelectorAll("#timeline > li:is(.now, .soon)").length == 1`), n.sees(has("#timeline .phases", "Blackout")),
		n.isAccessible, n.pictures("blackout"),
	)
}

// reportsDowntimeSince checks that the newest incident has the front-end and the VMs of each node down for at least some time.
func (n cloudNight) reportsDowntimeSince(ctx context.Context, cut time.Time, least time.Duration) error {
	return await(ctx, restartLimit, "the downtimes of the incident", func() error {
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
	out, err := n.holder.Exec(ctx, slices.Concat([]string{n.program()}, args, []string{"-o", "json"})...)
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
		return await(p.ctx, formLimit, "the page", n.orders(browserOrder{Do: "open", In: n.of(n.holder).url}))
	}
	return inTurn(
		p.addUPS(""), p.battery("OB", 64),
		n.awaits(planBound, has("h1", "On battery: 64%, 12 minutes")), n.sees(cardsAre(1)+" && "+lacks("Nothing is urgent")),
		n.sees(has(".marks", "keepone shuts down the VMs")), n.isAccessible, n.pictures("on-battery"), n.manualPicture("web-battery", 560),
		p.battery("OB LB", 10), p.onlyOn(planBound),
		n.hasSaid("The battery is low, so the cluster is shutting down", "You have to act"),

		p.battery("OL", 30), p.switchOn(n.holder), opens,
		n.awaits(planBound, has("h1", "The start waits for the battery")+" && "+has("main", "30% of the 50%")), n.sees(has(".steps", needsCharge)),
		n.sees(lacks("operator")+" && "+lacks("aintenance mode")), n.pictures("waiting-for-charge"),

		p.battery("OL", 80), p.shows(planBound, "power status", runsAgain), // the page then finds its way back by itself
		n.awaits(restartLimit, has("h1", "6 VMs run")), n.sees(has("#timeline > li.now", "the battery ran low")),
		n.sees(`document.querySelectorAll("#timeline > li:is(.now, .soon)").length == 1`), n.pictures("after-the-outage"),
		func() error { return n.noFaultsBut("status of 503") }, // the node could not check the token without a leader
	)
}

// haltedRollOnThePage has a command that fails on the second node.
func haltedRollOnThePage(_ context.Context, n cloudNight) error {
	const script = "/var/lib/keepone/update"
	p := n.plant
	first, fails := n.others(n.holder)[0], n.others(n.holder)[1]
	return inTurn(
		func() error {
			return errors.Join(
				write(first, script, "touch /run/reboot-required\n"), write(fails, script, "echo No space left on device; exit 100\n"), write(n.holder, script, "true\n"))
		},
		p.prints(n.holder, "roll --yes --no-wait -- sh "+script, true),
		n.awaits(planBound, has("#roll-table", "now")+" && "+has(".todo", "planned work")),
		n.awaits(2*planBound, has("h1", "The roll has halted at "+fails.Name)), n.hasSaid("A roll is at node 1 of 3", "attention"),
		n.sees(cardsAre(1)+" && "+has(".cards", "No space left on device")+" && "+has(".steps", "keepone roll resume")),
		n.sees(has(`#roll-table [data-key="`+first.Name+`"]`, "done")+" && "+has(`#roll-table [data-key="`+fails.Name+`"] [data-label=Command]`, "halted")),
		n.isAccessible, n.pictures("halted-roll"), n.manualPicture("web-roll", 770),
		func() error { return write(fails, script, "true\n") },
		p.prints(n.holder, "roll resume", true, "the roll is complete"),
		n.awaits(restartLimit, has("h1", "6 VMs run, all are protected")), n.sees(has("#timeline", "Roll, complete")+` && !document.querySelector("#timeline > li.now")`),
	)
}
