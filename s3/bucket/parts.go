package bucket

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/versity/versitygw/s3err"
	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/client/gofs"
)

// Nearly all clients cut an object into parts of one size, and a shorter last one. So the first part to arrive that
// need not be the last sets the upload's stride, and part n is written into the draft at (n-1) strides: its slot. To
// complete such an upload is to rename the draft, however large it is.
//
// A part is spilled into a file of its own instead if it does not fit its slot, or if that is taken. It is taken while
// another request holds its lock, and from the moment that the part has a receipt. So a second attempt never damages a
// part that has been confirmed. The completion locks the whole draft, so that no attempt writes into the object.
//
// A receipt is a symbolic link in the upload's directory, named after the part's number, whose target is the JSON of a
// Part. Such a link gets its name and its content in one step.

// minPartBytes is the least size of any part but the last, as in S3.
const minPartBytes = 5 << 20

// strideName is a symbolic link whose target is the stride in bytes.
const strideName = "stride"

// A Part is one of an upload.
type Part struct {
	Number   int32     `json:"-"`
	Size     int64     `json:"size"` // in bytes
	Modified time.Time `json:"time"`
	Digest
	// It is in the file Spill of the upload's directory, or else in the draft at Offset.
	Spill  string `json:"spill,omitempty"`
	Offset int64  `json:"offset,omitempty"`
}

// PutPart stores a part, in place of any with its number.
func (u *Upload) PutPart(number int32, body Body) (*Part, error) {
	own := u.Checksum.Algorithm
	if own != "" && body.Checksum.Algorithm != "" && body.Checksum.Algorithm != own {
		return nil, s3err.GetChecksumTypeMismatchErr(own, body.Checksum.Algorithm)
	}
	body.Checksum.Algorithm = cmp.Or(own, body.Checksum.Algorithm)
	return u.addPart(number, body.Size, func(f *gofs.File, at int64) (Digest, error) {
		return body.copyTo(io.NewOffsetWriter(f, at))
	})
}

// CopyPart is PutPart for a range of an object, in bytes. The bricks do the copying if they can.
func (u *Upload) CopyPart(number int32, src *OpenObject, offset, length int64) (*Part, error) {
	return u.addPart(number, length, func(f *gofs.File, at int64) (Digest, error) {
		return src.copyTo(f, at, offset, length, u.Checksum.Algorithm, true)
	})
}

func (u *Upload) addPart(number int32, size int64, write func(*gofs.File, int64) (Digest, error)) (*Part, error) {
	dir, err := u.state.openDirectory(u.state.root, u.dir())
	if err != nil {
		return nil, u.explain(err)
	}
	defer dir.close()
	p := &Part{Number: number, Size: size}
	f, err := u.takeSlot(dir, p)
	if err == nil && f == nil {
		p.Spill, p.Offset = stateDraftName(), 0
		f, err = dir.OpenFile(p.Spill, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	}
	if err != nil {
		return nil, u.explain(err)
	}
	defer f.Close()
	if p.Digest, err = write(f, p.Offset); err == nil {
		err = f.Sync()
	}
	if err != nil {
		if p.Spill != "" {
			dir.Remove(p.Spill)
		}
		return nil, err
	}
	p.Modified = time.Now()
	return p, u.explain(confirm(dir, p))
}

// explain turns the error for a missing file of the upload into S3's.
func (u *Upload) explain(err error) error {
	if isNoObject(err) {
		return s3err.GetNoSuchUploadErr(u.ID)
	}
	return err
}

// takeSlot sets a part's Offset, and returns the draft with the lock on that slot. It is nil if the part has to spill.
func (u *Upload) takeSlot(dir *directory, p *Part) (*gofs.File, error) {
	stride, err := strideFor(dir, p)
	if err != nil || stride == 0 || p.Size > stride {
		return nil, err
	}
	d, err := u.bucket.openDraft(u.Key, u.ID)
	if err != nil {
		return nil, err
	}
	defer d.dir.close()
	p.Offset = int64(p.Number-1) * stride
	if err = d.file.TryLock(gofs.Lock{Offset: p.Offset, Length: stride}); err == nil {
		err = d.checkUnpublished()
	}
	if err == nil {
		if _, err = dir.Lstat(receiptName(p.Number)); errors.Is(err, fs.ErrNotExist) {
			return d.file, nil
		}
	}
	if d.file.Close(); errors.Is(err, gofs.ErrLocked) {
		return nil, nil
	}
	return nil, err
}

// checkUnpublished returns an error that isGone if the draft has lost its name since it was opened.
func (d *draft) checkUnpublished() error {
	_, err := d.dir.Lstat(d.name)
	return err
}

// strideFor returns the upload's stride, which p sets if it is the first that can. It is 0 if there is none yet.
func strideFor(dir *directory, p *Part) (int64, error) {
	text, err := dir.Readlink(strideName)
	if errors.Is(err, fs.ErrNotExist) {
		if p.Size < minPartBytes && p.Number > 1 {
			return 0, nil
		}
		text = strconv.FormatInt(p.Size, 10)
		if err = dir.Symlink(text, strideName); errors.Is(err, fs.ErrExist) {
			text, err = dir.Readlink(strideName)
		}
	}
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(text, 10, 64)
}

func receiptName(number int32) string { return strconv.Itoa(int(number)) }

// confirm durably gives a part its receipt, and frees the spill of one that it replaces.
func confirm(dir *directory, p *Part) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	name := receiptName(p.Number)
	if err = dir.Symlink(string(text), name); !errors.Is(err, fs.ErrExist) {
		return cmp.Or(err, dir.sync())
	}
	old, err := readReceipt(dir.Volume, p.Number)
	draft := stateDraftName()
	if err == nil {
		err = dir.Symlink(string(text), draft)
	}
	if err == nil {
		err = dir.Rename(draft, name)
	}
	if err == nil {
		err = dir.sync()
	}
	if err == nil && old.Spill != "" {
		dir.Remove(old.Spill)
	}
	return err
}

func readReceipt(dir *gofs.Volume, number int32) (*Part, error) {
	text, err := dir.Readlink(receiptName(number))
	if err != nil {
		return nil, err
	}
	p := &Part{Number: number}
	return p, json.Unmarshal([]byte(text), p)
}

// Parts returns up to limit parts with numbers above after, in their order, and whether there are more.
func (u *Upload) Parts(after int32, limit int) (parts []*Part, more bool, err error) {
	dir, err := u.state.root.Sub(u.dir())
	if err != nil {
		return nil, false, u.explain(err)
	}
	var numbers []int32
	if err := scan(dir, "", func(e fs.DirEntry) {
		if n, err := strconv.ParseInt(e.Name(), 10, 32); err == nil && int32(n) > after {
			numbers = append(numbers, int32(n))
		}
	}); err != nil {
		return nil, false, u.explain(err)
	}
	slices.Sort(numbers)
	parts = make([]*Part, min(len(numbers), limit))
	var reads errgroup.Group
	reads.SetLimit(lookupsAtOnce)
	for i := range parts {
		reads.Go(func() (err error) {
			parts[i], err = readReceipt(dir, numbers[i])
			return err
		})
	}
	return parts, len(numbers) > limit, u.explain(reads.Wait())
}
