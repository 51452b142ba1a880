package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/internal/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// Attributes are this node's transient attributes in Pacemaker. Pacemaker deletes them when the node leaves the
// cluster.
type Attributes interface {
	Set(ctx context.Context, name, value string) error
	Delete(ctx context.Context, name string) error
}

// Promotion returns the attribute with the promotion score of a resource, as `crm_attribute
// --promotion` names it.
func Promotion(resource string) string { return "master-" + resource }

// updater implements Attributes with Pacemaker's attrd_updater.
type updater struct{}

// updateTimeout applies to attrd_updater, which takes 30 ms.
const updateTimeout = 5 * time.Second

func (u updater) Set(ctx context.Context, name, value string) error {
	return u.run(ctx, "-n", name, "-U", value)
}

func (u updater) Delete(ctx context.Context, name string) error {
	return u.run(ctx, "-n", name, "-D")
}

func (updater) run(ctx context.Context, args ...string) error {
	const program = "attrd_updater"
	ctx, cancel := clock.WithTimeout(ctx, updateTimeout)
	defer cancel()
	path, err := exec.LookPath(program)
	if errors.Is(err, exec.ErrNotFound) {
		path = "/usr/sbin/" + program // PATH may lack sbin
	}
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run %s: %w: %s", program, err, firstLine(said.String()))
	}
	return nil
}

func firstLine(text string) string {
	const most = 200
	line := phrase.FirstLine(text)
	return line[:min(len(line), most)]
}

// Score is a promotion score.
type Score int

// NoScore deletes the score. Pacemaker then does not promote the resource on this node.
const NoScore Score = -1

// SetScore sets or deletes the promotion score of a resource.
func (n Node) SetScore(ctx context.Context, resource string, score Score) error {
	if score == NoScore {
		return n.Attributes.Delete(ctx, Promotion(resource))
	}
	return n.Attributes.Set(ctx, Promotion(resource), strconv.Itoa(int(score)))
}
