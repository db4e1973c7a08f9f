package diskcopy

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

func stateWith(volumes int) *store.State {
	s := &store.State{Volumes: map[string]*store.Volume{}}
	for i := range volumes {
		v := &store.Volume{Name: fmt.Sprint("pvc-", fop.NewGFID()), ID: fop.NewGFID().String(), Replica: 3}
		for k := range v.Replica {
			v.Bricks = append(v.Bricks, store.Brick{ID: fmt.Sprint(v.Name, "-client-", k), Size: uint64(i) << 30,
				Path: fmt.Sprintf("/srv/disk/%.24s-%.12s", v.Name, fop.NewGFID())})
		}
		s.Volumes[v.Name] = v
	}
	return s
}

func TestAThousandVolumesAreSmall(t *testing.T) {
	if packed, err := Pack(stateWith(1000).Portable()); err != nil || len(packed) > 150<<10 {
		t.Errorf("%d bytes, %v", len(packed), err)
	}
}

func TestDamageIsNoticed(t *testing.T) {
	f, s := OnDevice(t.TempDir()), stateWith(1)
	packed, _ := Pack(s)
	if err := f.Write(&Header{Serial: 7}, packed); err != nil {
		t.Fatal(err)
	}
	whole, _ := os.ReadFile(string(f))
	want, _ := json.Marshal(s)
	read := func(text []byte) (ok bool) {
		os.WriteFile(string(f), text, 0o600)
		h, packed, err := f.Read()
		if err != nil {
			return false
		}
		s, err := Unpack(packed)
		if got, _ := json.Marshal(s); err == nil && (h.Serial != 7 || !bytes.Equal(got, want)) {
			t.Fatalf("read %+v and %s", h, got)
		}
		return err == nil
	}
	for i := range whole {
		flipped := bytes.Clone(whole)
		flipped[i] ^= 4
		if read(flipped); read(whole[:i]) { // gzip has a few bytes that mean nothing
			t.Errorf("the first %d bytes pass for a copy", i)
		}
	}
	if !read(whole) {
		t.Error("an intact copy cannot be read")
	}
}

func TestNamesStayNames(t *testing.T) {
	for _, change := range []func(*store.Volume){
		func(v *store.Volume) { v.Name = "../v" },
		func(v *store.Volume) { v.ID = ".." },
		func(v *store.Volume) { v.Bricks[0].ID = "v-client-0\ntype" },
	} {
		s := stateWith(1)
		v := s.Volumes[s.Names()[0]]
		change(v)
		packed, _ := Pack(&store.State{Volumes: map[string]*store.Volume{v.Name: v}})
		if _, err := Unpack(packed); err == nil {
			t.Errorf("%+v passes", v)
		}
	}
}

func TestOnlyRegularFilesAreReadAndWritten(t *testing.T) {
	f, other := OnDevice(t.TempDir()), t.TempDir()+"/other"
	if err := errors.Join(syscall.Mkfifo(string(f), 0o600), os.WriteFile(other, []byte("kept"), 0o600),
		os.Symlink(other, string(f)+durable.Suffix)); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Header(); err == nil {
		t.Error("a FIFO passes for a copy")
	}
	if text, _ := ReadSmall(string(f) + durable.Suffix); text != nil {
		t.Errorf("read %q through a symlink", text)
	}
	err := f.Write(&Header{}, nil)
	if text, _ := ReadSmall(other); err == nil || string(text) != "kept" {
		t.Errorf("writing gives %v, and leaves %q in another file", err, text)
	}
}

func FuzzCopy(f *testing.F) {
	packed, _ := Pack(stateWith(1))
	f.Add(append(bytes.Clone(packed), packed...))
	file := OnDevice(f.TempDir())
	f.Fuzz(func(_ *testing.T, text []byte) {
		os.WriteFile(string(file), text, 0o600)
		if _, packed, err := file.Read(); err == nil {
			Unpack(packed)
		}
	})
}
