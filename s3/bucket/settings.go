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

	stored fs.FileInfo // nil if there is no file
}

// Settings returns the present settings.
func (b *Bucket) Settings() (*Settings, error) {
	s := &Settings{}
	st, err := b.state()
	var f *gofs.File
	if err == nil {
		f, err = st.root.Open(settingsName)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return b.withLockFromTop(s)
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
			"bucket up again", ErrDamaged, stateName+"/"+settingsName, err)
	} else if s.Lock == nil {
		return b.withLockFromTop(s)
	}
	return s, nil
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
		} else if err := b.saveState("", settingsName, s, s.stored); !errors.Is(err, gofs.ErrChanged) {
			return err
		}
	}
	return errContended()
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
