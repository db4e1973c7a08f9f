package server

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// listOld is list with the first version of the request.
func (c client) listOld(prefix, delimiter string, limit int32, eachPage func()) (all []string) {
	for q := (&s3.ListObjectsInput{Bucket: one, Prefix: &prefix, Delimiter: &delimiter,
		MaxKeys: &limit}); ; eachPage() {
		page, from := must(c.ListObjects(c.ctx, q)), len(all)
		for _, o := range page.Contents {
			all = append(all, *o.Key)
		}
		for _, p := range page.CommonPrefixes {
			all = append(all, *p.Prefix)
		}
		if slices.Sort(all[from:]); !*page.IsTruncated {
			return all
		}
		q.Marker = &all[len(all)-1]
	}
}

// The names sort on both sides of the slash.
func TestListingsAgreeWithASortedList(t *testing.T) {
	r := newRig(t)
	random, names := rand.New(rand.NewPCG(1, 2)), []string{"a", "a-", "a-b", "a0", "b", "é"}
	var keys []string
	for range 90 {
		key := ""
		for range 1 + random.IntN(3) {
			key += names[random.IntN(len(names))] + "/"
		}
		if random.IntN(5) > 0 {
			key = path.Clean(key)
		}
		if r.a.put(key, "") == nil { // or else a file and a directory want the same name
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	for _, prefix := range []string{"", "a", "a/", "a-", "a-b/a", "a0/a-/", "none/"} {
		for _, delimiter := range []string{"", "/", "-", "/a"} {
			var want []string
			for _, key := range keys {
				if rest, ok := strings.CutPrefix(key, prefix); !ok {
					continue
				} else if before, _, found := strings.Cut(rest, delimiter); found && delimiter != "" {
					key = prefix + before + delimiter
				}
				want = append(want, key)
			}
			want = slices.Compact(want)
			r.equal([]any{prefix, delimiter, r.b.list(prefix, delimiter, 1000)}, []any{prefix, delimiter, want})
			r.equal([]any{prefix, delimiter, r.b.list(prefix, delimiter, 1)}, []any{prefix, delimiter, want})
			r.equal(r.b.listOld(prefix, delimiter, 7, func() {}), want)
		}
	}
	for _, after := range []string{"a", "a/", "a-b/a", "a0/zz", "zz"} {
		page := must(r.b.ListObjectsV2(r.Context(), &s3.ListObjectsV2Input{Bucket: one, StartAfter: &after}))
		r.equal(len(page.Contents), len(slices.DeleteFunc(slices.Clone(keys),
			func(k string) bool { return k <= after })))
	}
	r.fails("InvalidArgument",
		errOf(r.b.ListObjectsV2(r.Context(), &s3.ListObjectsV2Input{Bucket: one, ContinuationToken: new("!")})))
}

// That a listing lacks what came after its first page shows that it has not read the directory again.
func TestLargeDirectoryIsReadOncePerListing(t *testing.T) {
	r := newRig(t)
	const files = 2100
	r.ok(r.files.WriteFile("0000", nil, 0o644))
	for i := 1; i < files; i++ {
		r.ok(r.files.Link("0000", fmt.Sprintf("%04d", i)))
	}
	all := r.a.listOld("", "", 1000, func() { r.ok(r.b.put("new", ""), errOf(r.b.delete("2099"))) })
	r.equal([]any{len(all), all[len(all)-1]}, []any{files - 1, "2098"})

	pages := s3.NewListObjectsV2Paginator(r.a, &s3.ListObjectsV2Input{Bucket: one})
	for all = nil; pages.HasMorePages(); r.ok(r.b.put("newer", "")) {
		for _, o := range must(pages.NextPage(r.Context())).Contents {
			all = append(all, *o.Key)
		}
	}
	r.equal([]any{len(all), all[len(all)-1], slices.IsSorted(all)}, []any{files, "new", true})
	last := must(r.a.ListObjects(r.Context(), &s3.ListObjectsInput{Bucket: one, Marker: new("1999")})).Contents
	r.equal(*last[len(last)-1].Key, "newer")
}
