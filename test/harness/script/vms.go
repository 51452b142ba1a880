package script

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// The commands of scripts for OpenNebula's hosts and virtual machines.
func init() {
	maps.Copy(scriptCommands, map[string]scriptCommand{
		"cloud":  {do: (*script).addCloud},
		"vm":     {args: 2, do: (*script).startVM},
		"deploy": {args: 2, do: (*script).deployVM},
		"oned":   {args: 1, prints: (*script).callOned},
		"guest":  {args: 1, prints: (*script).showVM},
		"host":   {args: 1, prints: (*script).showHost},
	})
}

var errNoCloud = errors.New("cloud must come first")

func (s *script) addCloud(args []string) error {
	var err error
	s.estate, err = cloud.AddEstate(s.ctx, s.c, false, cmp.Or(strings.Join(args, " "), "kvm"))
	if err != nil {
		return err
	}
	nodes, err := s.estate.Bystanders(s.ctx)
	if err != nil {
		return err
	}
	s.set("host", nodes[0].Name)
	return nil
}

func (s *script) deployVM(args []string) error {
	if s.estate == nil {
		return errNoCloud
	}
	name, lines := args[0], args[2:]
	nodes, err := s.nodes(args[1])
	if err != nil {
		return err
	}
	id, err := s.estate.Deploy(s.ctx, strconv.Itoa(nodes[0].Index-1), "NAME = "+name+"\n"+strings.Join(lines, "\n"))
	if err != nil {
		return err
	}
	s.estate.All = append(s.estate.All, id)
	s.set(name, strconv.Itoa(id))
	return nil
}

func (s *script) startVM(args []string) error {
	if err := s.deployVM(args); err != nil {
		return err
	}
	return s.estate.AwaitVMs(s.ctx, s.estate.All[len(s.estate.All)-1:], nil)
}

func (s *script) callOned(args []string) (string, error) {
	if s.estate == nil {
		return "", errNoCloud
	}
	var arguments []any
	for _, word := range args[1:] {
		arguments = append(arguments, s.onedArgument(word))
	}
	return s.estate.Oned(s.ctx, args[0], arguments...)
}

// onedArgument returns a word of a script in the type that OpenNebula expects.
func (s *script) onedArgument(word string) any {
	if n := s.c.Named(word); n != nil {
		return n.Index - 1
	}
	if number, err := strconv.Atoi(word); err == nil {
		return number
	}
	if word == "true" || word == "false" {
		return word == "true"
	}
	return word
}

// The names of the states that scripts expect. Others are printed as numbers.
var (
	vmStateNames   = map[int]string{6: "DONE", 8: "POWEROFF"}
	lcmStateNames  = map[int]string{cloud.VMBoot: "BOOT", cloud.VMRunning: "RUNNING", 12: "SHUTDOWN", cloud.VMUnknown: "UNKNOWN"}
	hostStateNames = map[int]string{0: "INIT", cloud.HostMonitored: "MONITORED", 3: "ERROR", cloud.HostDisabled: "DISABLED", 8: "OFFLINE"}
)

func (s *script) showVM(args []string) (string, error) {
	text, err := s.callOned([]string{"one.vm.info", args[0]})
	if err != nil {
		return "", err
	}
	var g cloud.VM // Host is that of the last record
	if err := xml.Unmarshal([]byte(text), &g); err != nil {
		return "", fmt.Errorf("read virtual machine: %w", err)
	}
	starts, err := s.estate.VMStarts(g.ID)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	state := cmp.Or(vmStateNames[g.State], lcmStateNames[g.LCM], fmt.Sprintf("state %d/%d", g.State, g.LCM))
	return fmt.Sprintf("%s on %s, lock %d, starts %s", state, g.Host, g.Lock, cmp.Or(strings.Join(starts, " "), "none")), nil
}

func (s *script) showHost(args []string) (string, error) {
	text, err := s.callOned([]string{"one.host.info", args[0]})
	if err != nil {
		return "", err
	}
	var host struct {
		State int `xml:"STATE"`
	}
	if err := xml.Unmarshal([]byte(text), &host); err != nil {
		return "", fmt.Errorf("read host: %w", err)
	}
	return cmp.Or(hostStateNames[host.State], strconv.Itoa(host.State)), nil
}

// neverTwice checks that no virtual machine was started while it ran, whatever its state is now.
func neverTwice(s *cloud.Estate) error {
	for _, id := range s.All {
		starts, err := s.VMStarts(id)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if slices.ContainsFunc(starts, func(start string) bool { return strings.Contains(start, "twice") }) {
			return fmt.Errorf("%w: virtual machine %d ran twice at the same time: %v", lab.ErrBroken, id, starts)
		}
	}
	return nil
}
