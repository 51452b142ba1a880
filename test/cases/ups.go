package cases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("power/unfit-ups", kind{}, planning(unfitUPS))
	add("power/upsmon-waits", kind{takes: time.Minute}, planning(upsmonWaits))
}

// upsAccount completes a [[power.ups]].
const upsAccount = "user = \"" + lab.UPSUser + "\"\npassword = \"" + lab.UPSPassword + "\"\n"

// cutRequests returns a step that compares how often the UPS has got shutdown.return.
func (p *plant) cutRequests(want int) func() error {
	return func() error {
		if got := p.ups.CutRequests(); got != want {
			return fmt.Errorf("the UPS has got shutdown.return %d times, expected %d", got, want)
		}
		return nil
	}
}

// unfitUPS has a UPS that always reports 0 %, a password that upsd refuses, and upsmon on a node. All must be known
// before the mains fail.
func unfitUPS(p *plant) error {
	const file = "/etc/keepone/power.toml"
	const upsmonConf = "MONITOR ups@" + lab.LabAddress + " 0 monitor monitor secondary\nMINSUPPLIES 0\nSHUTDOWNCMD /bin/true\nPOWERDOWNFLAG /run/killpower\n"
	first, second := p.Node(1), p.Node(2)
	spoilPassword := func() error {
		_, err := sh(p.ctx, first, `sed -i '$s/.*/password = "wrong"/' `+file)
		return err
	}
	running, stopUpsmon := context.WithCancel(p.ctx)
	var upsmon *lab.Process
	defer func() {
		stopUpsmon()
		if upsmon != nil {
			_, _ = upsmon.Wait(time.Minute) // it was killed
		}
	}()
	startUpsmon := func() (err error) {
		if err := write(second, "/etc/keepone/upsmon.conf", upsmonConf); err != nil {
			return err
		}
		// With this PATH upsmon does not find wall.
		upsmon, err = second.Launch(running, "env", "PATH=/nonexistent", "NUT_CONFPATH=/etc/keepone", "/lib/nut/upsmon", "-F", "-p")
		return err
	}
	findings := []string{"stays at 0% although it has mains", "refuses the user keepone", "upsmon is running on n2.", "needs a new battery"}
	return inTurn(
		p.addUPS(""), p.shows(planBound, "doctor --all", "is ready for an outage"), p.shows(planBound, "status", "Nothing is wrong."),
		p.battery("OL RB", 0), p.shows(planBound, "power status", "mains 0%"), startUpsmon,
		spoilPassword, p.prints(first, "config apply --yes "+file, true), p.shows(planBound, "status --all", "refuses the user keepone"),
		p.prints(first, "doctor --all", false, findings...), p.shows(planBound, "power status", findings...),
		p.prints(first, "mute ups-charge --for 1h", true),
		p.cutRequests(0), p.boots(0, 0, 0),
	)
}

// upsmonWaits has a primary upsmon beside upsd, with a long HOSTSYNC. Its shutdown must follow that of the last node.
func upsmonWaits(p *plant) error {
	if err := p.addUPS("")(); err != nil {
		return err
	}
	upsmon, err := p.ups.AddUpsmon(p.ctx, 10*time.Minute)
	if err != nil {
		return err
	}
	defer upsmon.Stop()
	areLoggedIn := func() error {
		return await(p.ctx, planBound, "the logins of the nodes", func() error {
			out, err := sh(p.ctx, p.Node(1), "/bin/upsc -c ups@"+lab.LabAddress+" 2>/dev/null | wc -l")
			return errors.Join(err, contains("the number of clients", out, []string{"4"}))
		})
	}
	followsTheNodes := func() error {
		if err := await(p.ctx, 2*planBound, "the shutdown of upsmon", func() error {
			if !upsmon.HasShutDown() {
				return errors.New("upsmon waits")
			}
			return nil
		}); err != nil {
			return err
		}
		// A node logs out when its keeponed exits, a moment before it is off. The last node has commanded the UPS by then.
		return errors.Join(p.cutRequests(1)(), p.onlyOn(10*time.Second)())
	}
	onlyUpsmon := []string{"upsmon is logged in to the UPS", "from " + lab.LabAddress + ". At a low battery a primary upsmon waits"}
	return inTurn(
		p.shows(planBound, "doctor", onlyUpsmon...),
		p.battery("OB", 90), areLoggedIn, p.shows(planBound, "doctor", onlyUpsmon...),
		p.battery("OB LB", 10), followsTheNodes,
		// upsd keeps the flag FSD, and its machine would reboot.
		func() error {
			p.ups.Stop()
			p.ups, err = p.AddUPS(p.ctx)
			return err
		},
		p.switchOn(p.Node(1)), p.shows(2*planBound, "power status", runsAgain),
	)
}
