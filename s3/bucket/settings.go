package bucket

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/gofs/gofs/client/gofs"
)

// stateDir belongs to root, and nobody else may enter it. It is made by the first change through S3.
const stateDir = stateName + "/"

const settingsName = "settings.json"

// Settings are what applications have set for a bucket. They are stored in it, so that snapshots and copies have them.
type Settings struct {
	Versioning types.BucketVersioningStatus `json:"versioning,omitempty"` // "" until it is first set
	CORS       string                       `json:"cors,omitempty"`       // XML
	Tags       map[string]string            `json:"tags,omitempty"`
	Lock       *Lock                        `json:"lock,omitempty"` // nil without object lock
	// Lifecycle is the XML of the rules. They act as the user who has set them.
	Lifecycle     string `json:"lifecycle,omitempty"`
	LifecycleUser User   `json:"lifecycleUser,omitzero"`

	hasState bool        // stateDir exists
	stored   fs.FileInfo // nil if there is no file
}

// ErrDamaged matches the error for a bucket whose own state cannot be believed.
var ErrDamaged = errors.New("the bucket's state is damaged")

// Settings returns the present settings.
func (b *Bucket) Settings() (*Settings, error) {
	info, err := b.root.Lstat(stateName)
	if errors.Is(err, fs.ErrNotExist) {
		return &Settings{}, nil
	} else if err != nil {
		return nil, err
	} else if !info.IsDir() || statOf(info).Uid != 0 || info.Mode()&0o022 != 0 {
		// Whoever could write the settings could have the lifecycle rules delete as root.
		return nil, fmt.Errorf("%w: others than root can change %s in its directory. If you trust what is in it, "+
			"run chown -R root and chmod 700 on it, and otherwise remove it", ErrDamaged, stateName)
	}
	s := &Settings{hasState: true}
	f, err := b.root.Open(stateDir + settingsName)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	if s.stored, err = f.Stat(); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return nil, err
	} else if err := json.Unmarshal(text, s); err != nil {
		return nil, fmt.Errorf("%w: %s in its directory cannot be read (%v). Correct it, or remove it and set the "+
			"bucket up again", ErrDamaged, stateDir+settingsName, err)
	}
	return s, nil
}

// settingsForChange is Settings, and makes stateDir. Only a bucket that has one is swept.
func (b *Bucket) settingsForChange() (*Settings, error) {
	s, err := b.Settings()
	if err == nil && !s.hasState {
		err = makeAll(stateDir, b.makeState)
	}
	return s, err
}

// makeState makes stateDir, or a directory below it.
func (b *Bucket) makeState(dir string) error {
	if dir == stateDir {
		return b.root.Mkdir(dir, 0o700)
	}
	return b.root.Mkdir(dir, 0o755)
}

// Configure changes the settings, if the user may write to the bucket's top. change may be called several times.
func (b *Bucket) Configure(change func(*Settings) error) error {
	if err := b.mayChange(""); err != nil {
		return err
	}
	for range mostTries {
		s, err := b.Settings()
		if err != nil {
			return err
		} else if err := change(s); err != nil {
			return err
		} else if err := b.saveState(stateDir, settingsName, s, s.stored); !errors.Is(err, gofs.ErrChanged) {
			return err
		}
	}
	return errContended()
}

// saveState durably writes a value as JSON, in place of the file replaced or of none.
func (b *Bucket) saveState(dir, name string, value any, replaced fs.FileInfo) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	var f *gofs.File
	draft := stateDraftName()
	d, err := b.createIn(b.root, dir, b.makeState, func(d *directory) (err error) {
		f, err = d.Create(draft)
		return err
	})
	if err != nil {
		return err
	}
	defer d.close()
	defer f.Close()
	if _, err = f.Write(text); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = d.RenameOver(draft, name, replaced)
	}
	if err != nil {
		d.Remove(draft)
		return err
	}
	return d.sync()
}

// presents gives a current object its Version. A file from a mount has one of its own only if the bucket has versions.
func (s *Settings) presents(o *Object) {
	if s.Versioning == "" {
		o.Version = nullVersion
	}
}

// keeps reports whether a current object, which may be nil, goes into the history when it is replaced or deleted.
func (s *Settings) keeps(o *Object) bool {
	return o != nil && s.Versioning != "" && (s.Versioning == types.BucketVersioningStatusEnabled || !o.place.null)
}
