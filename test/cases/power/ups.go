package power

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// unfitUPS has a UPS that always reports 0 %, a password that upsd refuses, and upsmon on a node. All must be known
// before the mains fail.
func unfitUPS(p *harness.Plant) error {
	const file = "/etc/keepone/power.toml"
	const upsmonConf = "MONITOR ups@" + lab.LabAddress + " 0 monitor monitor secondary\nMINSUPPLIES 0\nSHUTDOWNCMD /bin/true\nPOWERDOWNFLAG /run/killpower\n"
	first, second := p.Node(1), p.Node(2)
	spoilPassword := func() error {
		_, err := harness.Sh(p.Ctx, first, `sed -i '$s/.*/password = "wrong"/' `+file)
		return err
	}
	running, stopUpsmon := context.WithCancel(p.Ctx)
	var upsmon *lab.Process
	defer func() {
		stopUpsmon()
		if upsmon != nil {
			_, _ = upsmon.Wait(time.Minute) // it was killed
		}
	}()
	startUpsmon := func() (err error) {
		if err := harness.Write(second, "/etc/keepone/upsmon.conf", upsmonConf); err != nil {
			return err
		}
		// With this PATH upsmon does not find wall.
		upsmon, err = second.Launch(running, "env", "PATH=/nonexistent", "NUT_CONFPATH=/etc/keepone", "/lib/nut/upsmon", "-F", "-p")
		return err
	}
	findings := []string{"stays at 0% although it has mains", "refuses the user keepone", "upsmon is running on n2.", "needs a new battery"}
	return harness.InTurn(
		p.ConfigureUPS(""), p.Shows(harness.PlanBound, "doctor --all", "is ready for an outage"), p.Shows(harness.PlanBound, "status", "Nothing is wrong."),
		p.Battery("OL RB", 0), p.Shows(harness.PlanBound, "power status", "mains 0%"), startUpsmon,
		spoilPassword, p.Prints(first, "config apply --yes "+file, true), p.Shows(harness.PlanBound, "status --all", "refuses the user keepone"),
		p.Prints(first, "doctor --all", false, findings...), p.Shows(harness.PlanBound, "power status", findings...),
		p.Prints(first, "mute ups-charge --for 1h", true),
		p.CutRequests(0), p.Boots(0, 0, 0),
	)
}

// upsmonWaits has a primary upsmon beside upsd, with a long HOSTSYNC. Its shutdown must follow that of the last node.
func upsmonWaits(p *harness.Plant) error {
	if err := p.ConfigureUPS("")(); err != nil {
		return err
	}
	upsmon, err := p.UPS.AddUpsmon(p.Ctx, 10*time.Minute)
	if err != nil {
		return err
	}
	defer upsmon.Stop()
	areLoggedIn := func() error {
		return harness.Await(p.Ctx, harness.PlanBound, "the logins of the nodes", func() error {
			out, err := harness.Sh(p.Ctx, p.Node(1), "/bin/upsc -c ups@"+lab.LabAddress+" 2>/dev/null | wc -l")
			return errors.Join(err, harness.Contains("the number of clients", out, []string{"4"}))
		})
	}
	followsTheNodes := func() error {
		if err := harness.Await(p.Ctx, 2*harness.PlanBound, "the shutdown of upsmon", func() error {
			if !upsmon.HasShutDown() {
				return errors.New("upsmon waits")
			}
			return nil
		}); err != nil {
			return err
		}
		// A node logs out when its keeponed exits, a moment before it is off. The last node has commanded the UPS by then.
		return errors.Join(p.CutRequests(1)(), p.OnlyOn(10*time.Second)())
	}
	onlyUpsmon := []string{"upsmon is logged in to the UPS", "from " + lab.LabAddress + ". At a low battery a primary upsmon waits"}
	return harness.InTurn(
		p.Shows(harness.PlanBound, "doctor", onlyUpsmon...),
		p.Battery("OB", 90), areLoggedIn, p.Shows(harness.PlanBound, "doctor", onlyUpsmon...),
		p.Battery("OB LB", 10), followsTheNodes,
		// upsd keeps the flag FSD, and its machine would reboot.
		func() error {
			p.UPS.Stop()
			p.UPS, err = p.AddUPS(p.Ctx)
			return err
		},
		p.SwitchOn(p.Node(1)), p.Shows(2*harness.PlanBound, "power status", harness.RunsAgain),
	)
}
