package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
)

// Attributes are this node's transient attributes in Pacemaker. Pacemaker deletes them when the node leaves the
// cluster.
type Attributes interface {
	Set(ctx context.Context, name, value string) error
	Delete(ctx context.Context, name string) error
	// OfOthers returns the values of an attribute on the other nodes of this partition.
	OfOthers(ctx context.Context, name string) ([]string, error)
}

// Promotion returns the attribute with the promotion score of a resource, as `crm_attribute
// --promotion` names it.
func Promotion(resource string) string { return "master-" + resource }

// updater implements Attributes with Pacemaker's attrd_updater.
type updater struct{}

// updateTimeout applies to attrd_updater, which takes 30 ms.
const updateTimeout = 5 * time.Second

func (u updater) Set(ctx context.Context, name, value string) error {
	_, err := u.run(ctx, os.Environ(), "-n", name, "-U", value)
	return err
}

func (u updater) Delete(ctx context.Context, name string) error {
	_, err := u.run(ctx, os.Environ(), "-n", name, "-D")
	return err
}

// ownNodeVariable tells an agent what Pacemaker calls this node.
const ownNodeVariable = "OCF_RESKEY_CRM_meta_on_node"

func (u updater) OfOthers(ctx context.Context, name string) ([]string, error) {
	self := os.Getenv(ownNodeVariable)
	if self == "" {
		return nil, fmt.Errorf("query attribute %s: %s is not set", name, ownNodeVariable)
	}
	// With that variable, Pacemaker 2.1.5 ignores --all and shows only this node.
	environment := slices.DeleteFunc(os.Environ(), func(pair string) bool { return strings.HasPrefix(pair, ownNodeVariable+"=") })
	out, err := u.run(ctx, environment, "-n", name, "--query", "--all")
	if err != nil {
		return nil, err
	}
	return valuesOfOthers(out, self)
}

var attributeLine = regexp.MustCompile(`(?m)^name="[^"]*" host="([^"]*)" value="([^"]*)"$`)

// valuesOfOthers parses the output of a query. A holder always has its attribute, so the output must list this node.
func valuesOfOthers(out, self string) ([]string, error) {
	var values []string
	listsSelf := false
	for _, match := range attributeLine.FindAllStringSubmatch(out, -1) {
		if strings.EqualFold(match[1], self) {
			listsSelf = true
		} else {
			values = append(values, match[2])
		}
	}
	if !listsSelf {
		return nil, fmt.Errorf("read the output of attrd_updater: %q does not list %s", firstLine(out), self)
	}
	return values, nil
}

func (updater) run(ctx context.Context, environment []string, args ...string) (string, error) {
	const program = "attrd_updater"
	ctx, cancel := clock.WithTimeout(ctx, updateTimeout)
	defer cancel()
	path, err := exec.LookPath(program)
	if errors.Is(err, exec.ErrNotFound) {
		path = "/usr/sbin/" + program // PATH may lack sbin
	}
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = environment
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("run %s: %w: %s", program, err, firstLine(said.String()))
	}
	return said.String(), nil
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
