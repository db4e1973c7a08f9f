package server

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func (c client) setVersioning(status types.BucketVersioningStatus) {
	must(c.PutBucketVersioning(c.ctx,
		&s3.PutBucketVersioningInput{Bucket: one,
			VersioningConfiguration: &types.VersioningConfiguration{Status: status}}))
}

type version struct {
	key, id        string
	marker, latest bool
}

// versions lists all of them. Within a page, the delete markers follow the others.
func (c client) versions(limit int32) (all []version) {
	q := &s3.ListObjectVersionsInput{Bucket: one, MaxKeys: &limit}
	for pages := s3.NewListObjectVersionsPaginator(c, q); pages.HasMorePages(); {
		page := must(pages.NextPage(c.ctx))
		for _, v := range page.Versions {
			all = append(all, version{*v.Key, *v.VersionId, false, *v.IsLatest})
		}
		for _, m := range page.DeleteMarkers {
			all = append(all, version{*m.Key, *m.VersionId, true, *m.IsLatest})
		}
	}
	return all
}

// story returns the bodies of all versions in their order, and "-" for a marker.
func (c client) story() (bodies []string) {
	for _, v := range c.versions(1) {
		if v.marker {
			bodies = append(bodies, "-")
		} else {
			bodies = append(bodies, c.get(v.key, v.id))
		}
	}
	return bodies
}

func TestVersionsAgreeWithAModel(t *testing.T) {
	r := newRig(t)
	random, keys := rand.New(rand.NewPCG(3, 4)), []string{"d/k", "k"}
	var model []version // the newest first
	bodies := map[[2]string]string{}
	add := func(key string, id *string, marker bool, body string) {
		v := version{key: key, id: cmp.Or(text(id), "null"), marker: marker}
		model = slices.DeleteFunc(model, func(old version) bool { return old.key == key && old.id == v.id })
		model, bodies[[2]string{key, v.id}] = slices.Insert(model, 0, v), body
	}
	for _, key := range keys {
		add(key, must(r.a.putWith(key, "first", s3.PutObjectInput{})).VersionId, false, "first")
	}
	r.a.setVersioning("Enabled")
	for step := 0; step < 150 && !t.Failed(); step++ {
		c, key := []client{r.a, r.b}[random.IntN(2)], keys[random.IntN(2)]
		switch n := random.IntN(20); {
		case n < 7:
			add(key, must(c.putWith(key, fmt.Sprint(step), s3.PutObjectInput{})).VersionId, false, fmt.Sprint(step))
		case n < 10:
			add(key, must(c.delete(key)).VersionId, true, "MethodNotAllowed")
		case n < 12:
			c.setVersioning([]types.BucketVersioningStatus{"Enabled", "Suspended"}[n-10])
		case len(model) > 0:
			i := random.IntN(len(model))
			r.equal(must(c.delete(model[i].key, model[i].id)).DeleteMarker != nil, model[i].marker)
			model = slices.Delete(model, i, i+1)
		}
		slices.SortStableFunc(model, func(a, b version) int { return cmp.Compare(a.key, b.key) })
		current := map[string]string{}
		for i := range model {
			v := &model[i]
			if v.latest = i == 0 || model[i-1].key != v.key; v.latest && !v.marker {
				current[v.key] = bodies[[2]string{v.key, v.id}]
			}
			if step%10 == 9 {
				r.equal(c.get(v.key, v.id), bodies[[2]string{v.key, v.id}])
			}
		}
		if step%10 == 9 { // only pages of one show the order of markers and others
			r.equal([]any{step, c.versions(1)}, []any{step, model})
		}
		r.equal([]any{step, len(c.versions(1000))}, []any{step, len(model)})
		for _, key := range keys {
			r.equal([]any{step, c.get(key)}, []any{step, cmp.Or(current[key], "NoSuchKey")})
		}
	}
	for _, v := range model {
		must(r.a.delete(v.key, v.id))
	}
	r.equal([]any{r.tree(), must(r.files.ReadDir(".gofs-s3/versions"))}, "[[] []]")
}

func TestVersionsAndMounts(t *testing.T) {
	r := newRig(t)
	r.a.setVersioning("Enabled")
	r.ok(r.files.WriteFile("k", []byte("mounted"), 0o644))
	id := *r.b.head("k").VersionId
	r.ok(r.a.put("k", "1"), r.a.put("k", "2"))
	r.equal([]any{r.b.story(), r.b.get("k", id)}, "[[2 1 mounted] mounted]")

	r.ok(r.files.Remove("k"))
	r.equal([]any{r.b.story(), r.b.get("k"), r.b.list("", "", 9)}, "[[- 1 mounted] NoSuchKey []]")
	must(r.a.delete("k", r.a.versions(1)[0].id))
	r.equal([]any{r.b.story(), string(must(r.files.ReadFile("k")))}, "[[1 mounted] 1]")

	// The version that has come back is the same file as its entry in the history.
	id = *r.a.head("k").VersionId
	r.ok(r.files.WriteFile("k", []byte("edited"), 0o644))
	r.equal([]any{r.b.get("k", id), r.b.story()}, "[NoSuchVersion [edited mounted]]")
	id = *must(r.a.putWith("t", "1", s3.PutObjectInput{})).VersionId
	must(r.a.delete("t", *must(r.a.delete("t")).VersionId))
	r.ok(r.files.WriteFile("t", []byte("edited"), 0o644))
	must(r.a.DeleteObjectTagging(r.Context(), &s3.DeleteObjectTaggingInput{Bucket: one, Key: new("t")}))
	r.equal(r.b.get("t", id), "NoSuchVersion")
	must(r.a.delete("t", *r.a.head("t").VersionId))

	// A key's history does not keep its name from becoming a directory.
	r.ok(errOf(r.a.delete("k")), r.a.put("k/x", "x"), r.a.put("k/x", "y"))
	r.equal(r.b.story(), "[- edited mounted y x]")
}

func TestConcurrentUploadsKeepEveryVersion(t *testing.T) {
	r := newRig(t)
	r.a.setVersioning("Enabled")
	var wg sync.WaitGroup
	var confirmed sync.Map
	for i, c := range []client{r.a, r.b, r.a, r.b} {
		wg.Go(func() {
			for n := range 12 {
				put, err := c.putWith("d/k", fmt.Sprint(i, n), s3.PutObjectInput{})
				if err == nil && n%3 == 0 {
					_, err = c.delete("d/k", *put.VersionId)
				} else if err == nil {
					confirmed.Store(*put.VersionId, fmt.Sprint(i, n))
				}
				if n%4 == 0 && err == nil {
					_, err = c.delete("d/k")
				}
				r.fails("<nil>", err)
			}
		})
	}
	wg.Wait()
	for id, body := range confirmed.Range {
		r.equal(r.a.get("d/k", id.(string)), body)
	}
	r.equal(len(r.a.versions(1000)), 4*(8+3))
}
