package sim

import "time"

// rough returns a fault of a node's messages.
func rough(set func(*network, *node, Act)) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		w.net.rough = true
		set(w.net, n, a)
		w.net.changed()
		return func() {
			delete(w.net.loss, n.id)
			delete(w.net.delay, n.id)
			delete(w.net.twice, n.id)
			delete(w.net.mixed, n.id)
			w.net.changed()
		}
	}
}

// block stops everything from a to b on every link.
func (t *network) block(a, b *node, on bool) {
	for link := range links {
		if on {
			t.blocks[[3]int{a.id, b.id, link}] = true
		} else {
			delete(t.blocks, [3]int{a.id, b.id, link})
		}
	}
}

// among blocks the pairs of nodes that pick returns, until it is repaired.
func among(w *World, pick func(a, b *node) bool) func() {
	w.net.rough = true
	set := func(on bool) {
		for _, a := range w.nodes {
			for _, b := range w.nodes {
				if a != b && pick(a, b) {
					w.net.block(a, b, on)
				}
			}
		}
		w.net.changed()
	}
	set(true)
	return func() { set(false) }
}

func oneWay(w *World, n *node, a Act) func() {
	out := a.Much%2 == 0
	return among(w, func(from, to *node) bool { return out && from == n || !out && to == n })
}

// cutFromPeers cuts the node off from the other nodes. It still reaches Ceph, and can write.
func cutFromPeers(w *World, n *node, _ Act) func() {
	return among(w, func(from, to *node) bool { return from == n || to == n })
}

func partition(w *World, n *node, a Act) func() {
	side := func(x *node) bool { return (x.id-n.id+len(w.nodes))%len(w.nodes) <= a.Much*len(w.nodes)/100 }
	return among(w, func(from, to *node) bool { return side(from) != side(to) })
}

func setLink(w *World, n *node, link int, down bool) {
	w.net.rough = true
	if down {
		w.net.down[[2]int{n.id, link}] = true
	} else {
		delete(w.net.down, [2]int{n.id, link})
	}
	w.net.changed()
}

func linkDown(w *World, n *node, a Act) func() {
	link := a.Much % links
	if a.Value == "2" {
		link = 1
	}
	setLink(w, n, link, true)
	return func() { setLink(w, n, link, false) }
}

func isolate(w *World, n *node, _ Act) func() {
	for link := range links {
		setLink(w, n, link, true)
	}
	return func() {
		for link := range links {
			setLink(w, n, link, false)
		}
	}
}

func linkFlap(w *World, n *node, a Act) func() {
	on := true
	var flap func()
	flap = func() {
		for link := range links {
			setLink(w, n, link, on && w.chance(0.6))
		}
		if on {
			w.at(w.between(50*time.Millisecond, time.Duration(a.Much)*40*time.Millisecond), flap)
		}
	}
	flap()
	return func() { on = false; flap() }
}
