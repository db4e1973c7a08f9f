package driver

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
)

// labels begins the keys of the options that the driver sets on its volumes.
const labels = "user.csi."

// A class is the parameters of a StorageClass, those of the former kubernetes.io/glusterfs among them.
type class struct {
	mgmt.Placement
	options          []mgmt.Option
	gid              uint32
	prefix           string
	namespace, claim string
	parent           string // the volume in which claims are directories; "": each is a volume
	onDelete         string // as in handle
}

// parseClass reads parameters, whose keys may be in any case.
func parseClass(parameters map[string]string) (*class, error) {
	c := &class{onDelete: "delete"}
	for _, key := range slices.Sorted(maps.Keys(parameters)) {
		if err := c.set(strings.ToLower(key), strings.TrimSpace(parameters[key])); err != nil {
			return nil, invalid("parameter %s: %v", key, err)
		}
	}
	switch {
	case c.parent == "" && c.onDelete != "delete":
		return nil, invalid(
			"onDelete applies only to subdirectory volumes; use reclaimPolicy Retain to keep whole volumes")
	case c.parent != "" && (c.Replica != 0 || c.options != nil || c.Tags != nil || c.Zones != nil || c.StrictZones):
		return nil, invalid(
			"subdirectories inherit the replicas, bricks and options of volume %s; set them on that volume", c.parent)
	}
	return c, nil
}

func (c *class) set(key, value string) (err error) {
	switch key {
	case "volumetype":
		return c.setType(strings.ToLower(value))
	case "volumeoptions":
		for _, option := range parse.List(value) {
			key, value, _ := strings.Cut(option, " ")
			err = errors.Join(err, c.setOption(key, strings.TrimSpace(value)))
		}
	case "volumenameprefix":
		c.prefix = value
	case "gidmin":
		gid, err := strconv.ParseUint(value, 10, 31)
		if c.gid = uint32(gid); err != nil {
			return errors.New("it must be a numeric group ID")
		}
	case "tags":
		c.Tags = append(c.Tags, parse.List(value)...)
	case "zones":
		c.Zones = parse.List(value)
	case "strictzones":
		if c.StrictZones, err = parse.Bool(value); err != nil {
			return errors.New("it must be true or false")
		}
	case "volume":
		if c.parent = value; !volumeName.MatchString(value) {
			return errors.New("it must be the name of a volume")
		}
	case "ondelete":
		if value, err = parse.Word(value, "delete", "archive", "retain"); err != nil {
			return errors.New("it must be delete, archive or retain")
		}
		c.onDelete = strings.TrimPrefix(value, "retain")
	case "csi.storage.k8s.io/pvc/namespace":
		c.namespace = value
	case "csi.storage.k8s.io/pvc/name":
		c.claim = value
	case "resturl", "restauthenabled", "restuser", "restuserkey", "secretnamespace", "secretname", "clusterid",
		"gidmax", "snapfactor", "customepnameprefix": // they led to heketi, or were about its LVM and endpoints
	default:
		if !strings.HasPrefix(key, "csi.storage.k8s.io/") {
			return errors.New("unknown parameter; see docs/manual/kubernetes.md in gofs for the list")
		}
	}
	return err
}

func (c *class) setType(value string) error {
	switch value {
	case "none", "replicate:1":
		c.Replica = 1
	case "replicate:2":
		c.Replica = 2
	case "replicate", "replicate:3":
		c.Replica = 3
	case "arbiter":
		c.Replica, c.Arbiter = 3, 1
	default:
		var data int
		_, err := fmt.Sscanf(value+"\n", "disperse:%d:%d\n", &data, &c.Redundancy)
		if c.Replica = data + c.Redundancy; err != nil || c.Redundancy < 1 || data <= c.Redundancy {
			return errors.New("it must be replicate:3, replicate:2, arbiter, none, or disperse:DATA:REDUNDANCY with " +
				"more data than redundancy, such as disperse:4:2")
		}
	}
	return nil
}

// setOption adds an option of the volume. heketi took some of them as wishes about placement.
func (c *class) setOption(key, value string) error {
	switch {
	case value == "":
		return errors.New("option " + key + " has no value; the format is KEY VALUE, KEY VALUE")
	case strings.HasPrefix(key, labels):
		return errors.New("option " + key + " is reserved for the driver")
	case key == "user.heketi.arbiter" && parse.IsOn(value):
		c.Replica, c.Arbiter = 3, 1
	case key == "user.heketi.zone-checking":
		c.StrictZones = value == "strict"
	case key == "user.heketi.device-tag-match":
		c.Tags = append(c.Tags, value)
	}
	c.options = append(c.options, mgmt.Option{Key: key, Value: value})
	return nil
}

// setMutable adds the parameters of a VolumeAttributesClass, which are options of the volume.
func (c *class) setMutable(parameters map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(parameters)) {
		if !strings.Contains(key, ".") {
			return invalid("%s is not the full name of an option; 'gofs volume set help' lists them", key)
		}
		if strings.HasPrefix(key, "csi.storage.k8s.io/") {
			continue
		}
		if err := c.setOption(key, parameters[key]); err != nil {
			return invalid("%v", err)
		}
	}
	return nil
}

// name is that of the volume or directory for a request with this name.
func (c *class) name(requested string) string {
	if c.prefix != "" {
		requested = strings.Join([]string{c.prefix, c.namespace, c.claim, strings.TrimPrefix(requested, "pvc-")}, "_")
	}
	return nameFor(requested)
}
