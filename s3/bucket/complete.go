package bucket

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// lockPatience is how long a completion waits for an attempt at a part that its client has given up. That ends when its
// connection has been silent for a minute, or 49 s after its server has died.
const lockPatience = 90 * time.Second

// mostRuns bounds the sizes of parts in a record. An object with more cannot be read by the numbers of its parts.
const mostRuns = 32

// A Completion is what a client says of the object that an upload is to become.
type Completion struct {
	Parts    []ChosenPart
	Size     *int64   // in bytes, if it says
	Checksum Checksum // as far as it says
}

// A ChosenPart is one of a Completion.
type ChosenPart struct {
	Number   int32
	ETag     string
	Checksum Checksum // if it says
}

// Complete makes an object of an upload's parts. If that has been done and the object is still current, it describes
// the object again, since the client may have missed the reply.
func (b *Bucket) Complete(ctx context.Context, key, id string, c Completion, when Condition) (*Object, error) {
	u, err := b.Upload(key, id)
	var o *Object
	if err == nil {
		o, err = u.complete(ctx, c, when)
	}
	if errors.Is(err, s3err.GetNoSuchUploadErr(id)) && b.checkKey(key) == nil {
		if o, _, _ = b.look(key); o != nil && o.upload == id {
			err = b.confirmAgain(o, u)
		}
	}
	if err != nil {
		return nil, err
	} else if u != nil {
		u.Abort() // or else the sweep will
	}
	return o, nil
}

// confirmAgain does what a server may have left undone after it had published an object. u is nil if that is nothing.
func (b *Bucket) confirmAgain(o *Object, u *Upload) error {
	s, err := b.Settings()
	if err != nil || u == nil {
		return err
	} else if err := b.syncParent(o.Key); err != nil {
		return err
	}
	return b.retainNew(o, u.Meta.RetainUntil, s)
}

func (u *Upload) complete(ctx context.Context, c Completion, when Condition) (*Object, error) {
	d, err := u.bucket.openDraft(u.Key, u.ID)
	if err != nil {
		return nil, u.explain(err)
	}
	defer d.close()
	ctx, cancel := context.WithTimeout(ctx, lockPatience)
	defer cancel()
	if err := d.file.WithContext(ctx).Lock(gofs.Lock{}); errors.Is(err, context.DeadlineExceeded) {
		return nil, errContended()
	} else if err := cmp.Or(err, d.checkUnpublished()); err != nil {
		return nil, u.explain(err)
	}
	all, _, err := u.Parts(0, math.MaxInt)
	if err != nil {
		return nil, err
	}
	parts, err := u.choose(all, c.Parts)
	if err != nil {
		return nil, err
	}
	r, err := u.recordFor(parts, c)
	if err != nil {
		return nil, err
	} else if _, _, err := u.bucket.toReplace(u.Key, when); err != nil {
		return nil, err
	}
	whole := d
	if !fitDraft(parts, all) {
		if whole, err = u.bucket.newDraft(u.Key, rand.Text(), d.file); err != nil {
			return nil, err
		}
		defer whole.discard()
	}
	if err := u.assemble(whole.file, d.file, parts); err != nil {
		return nil, err
	}
	o, err := whole.publish(r, when)
	if err == nil && whole != d {
		d.dir.Remove(d.name) // under the lock, so that a repeated request does not publish it again
	}
	return o, err
}

// choose returns the parts that a client has named, out of all in their order.
func (u *Upload) choose(all []*Part, chosen []ChosenPart) (parts []*Part, err error) {
	for i, c := range chosen {
		if i > 0 && c.Number <= chosen[i-1].Number {
			return nil, s3err.GetInvalidPartOrderErr(u.ID)
		}
		at, ok := slices.BinarySearchFunc(all, c.Number, func(p *Part, n int32) int { return cmp.Compare(p.Number, n) })
		if !ok || all[at].ETag != strings.Trim(c.ETag, `"`) || c.Checksum.Value != "" &&
			(c.Checksum.Algorithm != all[at].Checksum.Algorithm || c.Checksum.Value != all[at].Checksum.Value) {
			return nil, s3err.GetInvalidPartErr(u.ID, c.Number, c.ETag)
		}
		parts = append(parts, all[at])
	}
	for _, p := range parts[:max(len(parts)-1, 0)] {
		if p.Size < minPartBytes {
			return nil, s3err.GetEntityTooSmallErr(p.Size, minPartBytes)
		}
	}
	return parts, nil
}

// recordFor returns the record of the object that these parts make, if that is the one which the client describes.
func (u *Upload) recordFor(parts []*Part, c Completion) (r record, err error) {
	r = record{Meta: u.Meta, Upload: u.ID}
	etags := md5.New()
	for _, p := range parts {
		etag, _ := hex.DecodeString(p.ETag)
		etags.Write(etag)
		if r.Size += p.Size; len(r.Parts) == 0 || r.Parts[len(r.Parts)-1].Size != p.Size {
			r.Parts = append(r.Parts, Run{Size: p.Size})
		}
		r.Parts[len(r.Parts)-1].Count++
	}
	if r.ETag = fmt.Sprintf("%x-%d", etags.Sum(nil), len(parts)); len(r.Parts) > mostRuns {
		r.Parts = nil
	}
	if c.Size != nil && *c.Size != r.Size {
		return r, s3err.GetIncorrectMpObjectSizeErr(r.Size, *c.Size)
	} else if c.Checksum.Type != "" && u.Checksum.Type != "" && c.Checksum.Type != u.Checksum.Type {
		return r, s3err.GetChecksumTypeMismatchOnMpErr(u.Checksum.Type)
	}
	r.Checksum, err = combine(Checksum{Algorithm: cmp.Or(u.Checksum.Algorithm, c.Checksum.Algorithm),
		Type: cmp.Or(u.Checksum.Type, c.Checksum.Type)}, parts)
	withoutCount := func(value string) string { return strings.Split(value, "-")[0] }
	if err == nil && c.Checksum.Value != "" && (c.Checksum.Algorithm != r.Checksum.Algorithm ||
		withoutCount(c.Checksum.Value) != withoutCount(r.Checksum.Value)) {
		err = s3err.GetChecksumBadDigestErr(c.Checksum.Algorithm)
	}
	return r, err
}

// combine computes the value of an object's checksum from those of its parts.
func combine(sum Checksum, parts []*Part) (Checksum, error) {
	if sum.Algorithm == "" {
		return Checksum{}, nil
	} else if slices.ContainsFunc(parts, func(p *Part) bool { return p.Checksum.Algorithm != sum.Algorithm }) {
		return sum, refusal("InvalidRequest", "The parts were not uploaded with checksums of this algorithm.")
	}
	if sum.Type == types.ChecksumTypeFullObject || sum.Algorithm == types.ChecksumAlgorithmCrc64nvme {
		var err error
		sum.Type, sum.Value = types.ChecksumTypeFullObject, parts[0].Checksum.Value
		for _, p := range parts[1:] {
			if sum.Value, err = utils.AddCRCChecksum(sum.Algorithm, sum.Value, p.Checksum.Value, p.Size); err != nil {
				return sum, s3err.GetChecksumSchemaMismatchErr(sum.Algorithm, sum.Type)
			}
		}
		return sum, nil
	}
	all, err := utils.NewCompositeChecksumReader(hashType(sum.Algorithm))
	for _, p := range parts {
		if err == nil {
			err = all.Process(p.Checksum.Value)
		}
	}
	if err != nil {
		return sum, err
	}
	return Checksum{sum.Algorithm, types.ChecksumTypeComposite, fmt.Sprintf("%s-%d", all.Sum(), len(parts))}, nil
}

// fitDraft reports whether the draft can become the object of these parts: those in it are at their final offsets, and
// none is left out. The upload is then still whole if the completion fails half way.
func fitDraft(parts, all []*Part) bool {
	offset := int64(0)
	for _, p := range parts {
		if p.Spill == "" && p.Offset != offset {
			return false
		}
		offset += p.Size
	}
	return len(parts) == len(all)
}

// assemble copies the parts into whole, which may be the upload's draft.
func (u *Upload) assemble(whole, draft *gofs.File, parts []*Part) error {
	offset := int64(0)
	for _, p := range parts {
		var err error
		if p.Spill != "" {
			err = u.copySpill(whole, offset, p)
		} else if whole != draft {
			err = copyRange(whole, offset, draft, p.Offset, p.Size)
		}
		if err != nil {
			return err
		}
		offset += p.Size
	}
	return whole.Truncate(offset) // an attempt that has failed may have written beyond the end
}

func (u *Upload) copySpill(whole *gofs.File, offset int64, p *Part) error {
	spill, err := u.state.root.Open(u.dir() + p.Spill)
	if isGone(err) { // the client has replaced the part meanwhile
		return s3err.GetInvalidPartErr(u.ID, p.Number, p.ETag)
	} else if err != nil {
		return err
	}
	defer spill.Close()
	return copyRange(whole, offset, spill, 0, p.Size)
}
