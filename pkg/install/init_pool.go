package install

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
)

// ownPool is the pool that init proposes. It never proposes another one, because every hypervisor has the key of the VMs'
// pool. With that key it could read the front-end's secrets, and change the container's hooks, which root runs on the nodes.
const ownPool = "keepone"

// choosePool asks for the pool of the front-end's image, and whether keepone may prepare Ceph for it.
func (f *firstNode) choosePool(ctx context.Context) (string, error) {
	q := dialogue.Question{
		Key: "ceph-pool", Text: "Ceph pool for the front-end's image", Proposal: ownPool, Source: "for keepone alone", Check: f.checkPool,
	}
	for {
		name, err := f.a.Text(ctx, q)
		if err != nil || f.ceph.later {
			return name, err
		}
		pool, exists := f.ceph.pool(name)
		if !exists && !f.ceph.isAdmin {
			f.c.Notice("Ceph has no pool %s, and this node has no key to create it. The next steps include a script that does.", name)
			f.ceph.later = true
			return name, nil
		}
		if !exists {
			mayCreate, err := f.mayCreatePool(ctx, name)
			if err != nil {
				return "", err
			}
			if !mayCreate {
				continue
			}
		}
		f.ceph.newPool = !exists
		f.ceph.initPool = f.ceph.isAdmin && !pool.HasImages()
		f.reportOtherUsers(ctx, name)
		return name, f.offerUser(ctx, name)
	}
}

// mayCreatePool reports whether init may create a missing pool. Any other name than the proposal needs consent, because it
// may be mistyped.
func (f *firstNode) mayCreatePool(ctx context.Context, name string) (bool, error) {
	unasked := "no"
	if name == ownPool {
		if f.a.Asks { // the operator confirms the summary
			return true, nil
		}
		unasked = "yes"
	}
	mayCreate, err := f.a.AgreeOr(ctx, "ceph-create-pool", "Ceph has no pool "+name+". Create it?", unasked)
	if err == nil && !mayCreate && !f.a.Asks {
		err = fmt.Errorf("%w: Ceph has no pool %s. Set ceph-pool to another one, or ceph-create-pool = true, in the file of --answers", console.ErrRefused, name)
	}
	return mayCreate, err
}

func (f *firstNode) checkPool(name string) error {
	if name == "" || strings.ContainsAny(name, "/@ \t\"'") {
		return errors.New("the name of a pool is needed, without /, @, quotes or spaces")
	}
	pool, exists := f.ceph.pool(name)
	if problem := pool.Problem(); problem != "" {
		return errors.New(problem)
	}
	canBeCreated := f.ceph.isAdmin || f.ceph.later || name == ownPool
	if !exists && !canBeCreated {
		return fmt.Errorf("there is no pool %s, and this node has no key to create it", name)
	}
	return nil
}

// reportOtherUsers names the Ceph users that could open the front-end's image too, such as one whose caps name no pool.
// keepone does not change them, because it can't know which pools they need.
func (f *firstNode) reportOtherUsers(ctx context.Context, pool string) {
	if !f.ceph.isAdmin {
		return
	}
	users, err := f.ceph.asked.UsersOfPool(ctx, pool)
	if err != nil {
		f.c.Notice("It is not known which other Ceph users can open the front-end's image: %v.", err)
		return
	}
	var others []string
	for _, user := range users {
		if user != f.ceph.asked.User && user != f.node.Ceph.User {
			others = append(others, "client."+user)
		}
	}
	if len(others) > 0 {
		f.c.Notice("The front-end's image in the pool %s can also be opened by %s. Whoever has such a key can become root on the nodes. "+
			"If a hypervisor has one, restrict it to other pools with `ceph auth caps`.", pool, strings.Join(others, ", "))
	}
}

func (p cephPlan) pool(name string) (pool cephcli.Pool, exists bool) {
	i := slices.IndexFunc(p.pools, func(pool cephcli.Pool) bool { return pool.Name == name })
	if i < 0 {
		return cephcli.Pool{}, false
	}
	return p.pools[i], true
}

// replication describes how a new pool will store its data.
func (p cephPlan) replication() string {
	model, isFound := cephcli.ModelPool(p.pools)
	if !isFound {
		return "with Ceph's default size and CRUSH rule"
	}
	return fmt.Sprintf("with %s and the CRUSH rule of the pool %s", phrase.Count(model.Size, "replica"), model.Name)
}
