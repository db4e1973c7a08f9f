package server

import (
	"errors"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/gofs/gofs/s3/bucket"
)

func (c client) setRules(rules ...types.LifecycleRule) error {
	for i := range rules {
		rules[i].Status = "Enabled"
	}
	return errOf(c.PutBucketLifecycleConfiguration(c.ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: one,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: rules}}))
}

// sweep sweeps the bucket "one" as if so many days and minutes had passed.
func (r *rig) sweep(days int) (bucket.Swept, error) {
	b := must(r.servers[0].reach(&r.config.Buckets[0], bucket.User{}, nil))
	return b.SweepIfDue(time.Now().Add(time.Duration(days) * (24*time.Hour + time.Minute)))
}

func below(prefix string) *types.LifecycleRuleFilter {
	return &types.LifecycleRuleFilter{Prefix: &prefix}
}

func afterDays(days int32) *types.LifecycleExpiration { return &types.LifecycleExpiration{Days: &days} }

func TestObjectsExpire(t *testing.T) {
	r := newRig(t)
	r.ok(r.a.put("logs/a/old", "x"), r.a.put("logs2", "x"), r.a.put("tagged-not", "x"),
		errOf(r.a.putWith("tagged", "x", s3.PutObjectInput{Tagging: new("temp=yes")})),
		errOf(r.a.putWith("tagged-empty", "", s3.PutObjectInput{Tagging: new("temp=yes")})),
		r.files.WriteFile("logs/copied", nil, 0o644), r.files.Chtimes("logs/copied", time.Time{}, time.Unix(1, 0)))
	must(r.a.DeleteObjectTagging(r.Context(), &s3.DeleteObjectTaggingInput{Bucket: one, Key: new("logs/copied")}))
	r.fails("NoSuchLifecycleConfiguration",
		errOf(r.a.GetBucketLifecycleConfiguration(r.Context(), &s3.GetBucketLifecycleConfigurationInput{Bucket: one})))
	r.fails("InvalidArgument", r.a.setRules(types.LifecycleRule{Expiration: afterDays(0)}))
	r.fails("NotImplemented",
		r.a.setRules(types.LifecycleRule{Transitions: []types.Transition{{StorageClass: "GLACIER"}}}))
	r.ok(r.a.setRules(
		types.LifecycleRule{Filter: below("logs/"), Expiration: afterDays(2)},
		types.LifecycleRule{Expiration: afterDays(1), Filter: &types.LifecycleRuleFilter{
			And: &types.LifecycleRuleAndOperator{Tags: []types.Tag{{Key: new("temp"), Value: new("yes")}},
				ObjectSizeGreaterThan: new(int64(0))}}}))
	r.equal(len(must(r.b.GetBucketLifecycleConfiguration(r.Context(),
		&s3.GetBucketLifecycleConfigurationInput{Bucket: one})).Rules), 2)

	must(r.sweep(0))
	if _, err := r.sweep(400); !errors.Is(err, bucket.ErrClock) {
		t.Errorf("after a jump of the clock: %v", err)
	}
	r.sweep(0)
	r.equal([]any{must(r.sweep(1)).Objects, r.a.list("", "", 9)},
		"[1 [logs/a/old logs/copied logs2 tagged-empty tagged-not]]")
	r.equal([]any{must(r.sweep(2)).Objects, r.tree()}, "[2 [logs2 tagged-empty tagged-not]]")
}

func TestVersionsExpire(t *testing.T) {
	r := newRig(t)
	r.a.setVersioning("Enabled")
	r.ok(r.a.put("a", "1"), r.a.put("a", "2"), r.a.put("a", "3"), r.a.put("b", "4"), errOf(r.a.delete("b")),
		r.a.setRules(types.LifecycleRule{Filter: below("a"),
			NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{
				NoncurrentDays: new(int32(1)), NewerNoncurrentVersions: new(int32(1))}},
			types.LifecycleRule{Filter: below("b"),
				Expiration:                  &types.LifecycleExpiration{ExpiredObjectDeleteMarker: new(true)},
				NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: new(int32(2))}},
			types.LifecycleRule{Expiration: afterDays(3)}))
	for days, want := range []string{"[3 2 1 - 4]", "[3 2 - 4]", "[3 2]", "[- 3 2]"} {
		must(r.sweep(days))
		r.equal([]any{days, r.b.story()}, []any{days, want})
	}
}

func TestRulesActAsTheirUser(t *testing.T) {
	r := newRig(t)
	ann := r.client("ann", 0)
	r.ok(r.files.Chown(".", 1000, 1000), r.a.put("roots/k", ""), ann.put("k", ""),
		ann.setRules(types.LifecycleRule{Expiration: afterDays(1)}))
	must(r.sweep(0))
	_, err := r.sweep(1)
	r.equal([]any{r.tree(), err != nil}, "[[roots roots/k] true]")
}

func TestSweepRemovesWhatIsLeftOver(t *testing.T) {
	r := newRig(t)
	r.ok(r.a.put("d/k", ""), r.files.WriteFile("d/.k.gofs-s3-DEAD", nil, 0o644), errOf(r.a.delete("d/k")),
		r.files.Mkdir("empty", 0o755), r.files.WriteFile(".k.rsync1", nil, 0o644),
		r.a.setRules(types.LifecycleRule{Filter: below("soon"),
			AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: new(int32(2))}}))
	r.a.begin("soon", s3.CreateMultipartUploadInput{})
	r.a.begin("late/k", s3.CreateMultipartUploadInput{})
	for days, want := range []bucket.Swept{1: {Drafts: 1}, 2: {Uploads: 1}, 7: {Uploads: 1}} {
		r.equal([]any{days, must(r.sweep(days))}, []any{days, want})
	}
	r.equal(r.tree(), "[.k.rsync1 empty]")
}
