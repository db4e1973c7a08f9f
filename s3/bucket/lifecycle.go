package bucket

import (
	"encoding/xml"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/versity/versitygw/s3err"
)

// mostRules is S3's limit.
const mostRules = 1000

// lifecycle is S3's LifecycleConfiguration, as far as it deletes. Each type collects the elements that it does not
// know, since a rule that lost a part of its filter would delete more than it should.
type lifecycle struct {
	XMLName xml.Name `xml:"LifecycleConfiguration"`
	Rules   []rule   `xml:"Rule"`
	Unknown unknown  `xml:",any"`
}

type unknown []struct{ XMLName xml.Name }

type rule struct {
	ID, Status string
	Prefix     []string // the older form of a filter
	Filter     []struct {
		filter
		And []filter
	}
	Expiration *struct {
		Days                      *int
		Date                      *time.Time
		ExpiredObjectDeleteMarker bool
		Unknown                   unknown `xml:",any"`
	}
	NoncurrentVersionExpiration *struct {
		NoncurrentDays, NewerNoncurrentVersions int
		Unknown                                 unknown `xml:",any"`
	}
	AbortIncompleteMultipartUpload *struct{ DaysAfterInitiation int }
	Unknown                        unknown `xml:",any"`
}

// An object has to meet all that a filter has.
type filter struct {
	Prefix                                    []string
	Tag                                       []struct{ Key, Value string }
	ObjectSizeGreaterThan, ObjectSizeLessThan *int64
	Unknown                                   unknown `xml:",any"`
}

// SetLifecycle replaces the bucket's rules with those in S3's XML, or removes them if that is "". They act as the user.
func (b *Bucket) SetLifecycle(text string) error {
	if _, err := parseLifecycle(text); err != nil {
		return err
	}
	return b.Configure(func(s *Settings) error {
		s.Lifecycle, s.LifecycleUser = text, b.user
		return nil
	})
}

// parseLifecycle returns the rules that are enabled.
func parseLifecycle(text string) ([]rule, error) {
	if text == "" {
		return nil, nil
	}
	var l lifecycle
	if xml.Unmarshal([]byte(text), &l) != nil || len(l.Rules) == 0 || len(l.Rules) > mostRules {
		return nil, s3err.GetAPIError(s3err.ErrMalformedXML)
	}
	others := l.Unknown
	for _, r := range l.Rules {
		others = append(others, r.unknown()...)
	}
	if len(others) > 0 {
		return nil, s3err.APIError{Code: "NotImplemented", HTTPStatusCode: http.StatusNotImplemented,
			Description: "A lifecycle rule cannot have " + others[0].XMLName.Local + ". Rules can only delete."}
	}
	for _, r := range l.Rules {
		if why := r.fault(); why != "" {
			return nil, refusal("InvalidArgument", why)
		}
	}
	return slices.DeleteFunc(l.Rules, func(r rule) bool { return r.Status != "Enabled" }), nil
}

func (r *rule) filters() []filter {
	all := []filter{{Prefix: r.Prefix}}
	for _, f := range r.Filter {
		all = append(append(all, f.filter), f.And...)
	}
	return all
}

func (r *rule) unknown() unknown {
	all := slices.Clone(r.Unknown)
	for _, f := range r.filters() {
		all = append(all, f.Unknown...)
	}
	if r.Expiration != nil {
		all = append(all, r.Expiration.Unknown...)
	}
	if r.NoncurrentVersionExpiration != nil {
		all = append(all, r.NoncurrentVersionExpiration.Unknown...)
	}
	return all
}

// fault says what is wrong with the rule, or is "".
func (r *rule) fault() string {
	const mostDays = 100 * 366
	e, n, a := r.Expiration, r.NoncurrentVersionExpiration, r.AbortIncompleteMultipartUpload
	isPeriod := func(days int) bool { return days >= 1 && days <= mostDays }
	switch {
	case r.Status != "Enabled" && r.Status != "Disabled":
		return "The Status of a rule is Enabled or Disabled."
	case e == nil && n == nil && a == nil:
		return "A rule needs an action."
	case e != nil && e.Days != nil && e.Date != nil:
		return "An Expiration has Days or a Date, not both."
	case e != nil && e.Days != nil && !isPeriod(*e.Days), n != nil && !isPeriod(n.NoncurrentDays),
		a != nil && !isPeriod(a.DaysAfterInitiation):
		return "The days of a rule are a number from 1 to 36600."
	case n != nil && n.NewerNoncurrentVersions < 0:
		return "NewerNoncurrentVersions cannot be negative."
	}
	return ""
}

// covers reports whether the rule applies to an object.
func (r *rule) covers(o *Object) bool {
	return !slices.ContainsFunc(r.filters(), func(f filter) bool { return f.excludes(o) })
}

func (f *filter) excludes(o *Object) bool {
	for _, tag := range f.Tag {
		if value, ok := o.Tags[tag.Key]; !ok || value != tag.Value {
			return true
		}
	}
	return slices.ContainsFunc(f.Prefix, func(p string) bool { return !strings.HasPrefix(o.Key, p) }) ||
		f.ObjectSizeGreaterThan != nil && o.Size <= *f.ObjectSizeGreaterThan ||
		f.ObjectSizeLessThan != nil && o.Size >= *f.ObjectSizeLessThan
}

func havePassed(days int, since, now time.Time) bool {
	return now.Sub(since) >= time.Duration(days)*24*time.Hour
}

// expires reports whether the rule deletes a current object.
func (r *rule) expires(o *Object, now time.Time) bool {
	e := r.Expiration
	return e != nil && r.covers(o) &&
		(e.Days != nil && havePassed(*e.Days, o.arrived(), now) || e.Date != nil && now.After(*e.Date))
}

// drops reports whether the rule deletes a version that has not been the latest since some time, and that has so many
// others between it and the latest.
func (r *rule) drops(o *Object, since time.Time, newer int, now time.Time) bool {
	n := r.NoncurrentVersionExpiration
	return n != nil && r.covers(o) && newer >= n.NewerNoncurrentVersions && havePassed(n.NoncurrentDays, since, now)
}

// clears reports whether the rule deletes a marker that is the only version of its key.
func (r *rule) clears(marker *Object, now time.Time) bool {
	return r.Expiration != nil && r.Expiration.ExpiredObjectDeleteMarker && r.covers(marker) || r.expires(marker, now)
}

// aborts reports whether the rule ends an upload.
func (r *rule) aborts(u *Upload, now time.Time) bool {
	a := r.AbortIncompleteMultipartUpload
	return a != nil && r.covers(&Object{Key: u.Key, Meta: u.Meta}) && havePassed(a.DaysAfterInitiation, u.Begun, now)
}

// arrived is when the object came into the bucket, or later. A file that was copied to a mount may have any mtime.
func (o *Object) arrived() time.Time {
	if !o.Opaque {
		return o.Modified
	}
	return changed(o.info)
}

func changed(info fs.FileInfo) time.Time { return time.Unix(statOf(info).Ctim.Unix()) }
