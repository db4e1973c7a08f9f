package gluster

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"
	"syscall"
)

// Settings are the dictionary of a handshake. It is not XDR: after a count, each pair has the lengths of its key and
// value, the key with a NUL that is not counted, and the value with one that is. Numbers take 32 bits, big-endian.
type Settings map[string]string

var errSettings = errors.New("the dictionary of a handshake is truncated")

func parseSettings(b []byte) (Settings, error) {
	if len(b) < 4 {
		return nil, errSettings
	}
	s, be := Settings{}, binary.BigEndian
	for count, b := be.Uint32(b), b[4:]; count > 0; count-- {
		if len(b) < 8 {
			return nil, errSettings
		}
		value := 8 + uint64(be.Uint32(b)) + 1
		end := value + uint64(be.Uint32(b[4:]))
		if end > uint64(len(b)) {
			return nil, errSettings
		}
		s[cString(b[8:value])], b = cString(b[value:end]), b[end:]
	}
	return s, nil
}

func (s Settings) bytes() []byte {
	be := binary.BigEndian
	b := be.AppendUint32(nil, uint32(len(s)))
	for _, key := range slices.Sorted(maps.Keys(s)) {
		b = be.AppendUint32(be.AppendUint32(b, uint32(len(key))), uint32(len(s[key])+1))
		b = append(b, key+"\x00"+s[key]+"\x00"...)
	}
	return b
}

// Settings decodes the argument of SetVolume or GetVolume.
func (c *Call) Settings() (Settings, error) {
	var b []byte
	if c.args.read(&b); c.args.err != nil {
		return nil, c.args.err
	}
	return parseSettings(b)
}

// VolfileID decodes the argument of GetSpec: VOLUME or /VOLUME.
func (c *Call) VolfileID() (id string, err error) {
	c.args.read(new(uint32), &id)
	return id, c.args.err
}

// Programs is the reply to DumpPrograms. It lists no port mapper, so the client stays on this connection.
func (c *Call) Programs() Record {
	return c.record(success, []any{uint64(0), outcome(0, 0),
		true, "gofs gateway", uint64(Fops >> 32), uint64(Fops & (1<<32 - 1)), false}, nil)
}

// Pong is the reply to DumpPing and HandshakePing.
func (c *Call) Pong() Record { return c.record(success, []any{outcome(0, 0), ""}, nil) }

// Volfile is the reply to GetSpec. The client adds servers (HOST:PORT) to the end of its list of volfile servers.
func (c *Call) Volfile(text string, errno syscall.Errno, servers ...string) Record {
	var extra []byte
	if servers != nil {
		extra = Settings{"servers-list": strings.Join(servers, " ")}.bytes()
	}
	return c.record(success, []any{outcome(len(text), errno), text, extra}, nil)
}

// Attached is the reply to SetVolume.
func (c *Call) Attached(s Settings, errno syscall.Errno) Record {
	return c.record(success, []any{outcome(0, errno), s.bytes()}, nil)
}

// VolumeInfo is the reply to GetVolume.
func (c *Call) VolumeInfo(id string, errno syscall.Errno) Record {
	return c.record(success, []any{outcome(0, errno), "", Settings{"volume_id": id}.bytes()}, nil)
}
