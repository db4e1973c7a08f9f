package server

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/gofs/gofs/volfile/volgen"
)

// newLockRig has object lock in the bucket "one", with a default of so many days, if any.
func newLockRig(t *testing.T, mode string, days int32) *rig {
	var def *volgen.Volume
	r := newRig(t, func(v *volgen.Volume) {
		def, v.Options = v, map[string]string{volgen.WORMObjectLock: "on", volgen.WORMMode: mode}
	})
	r.fails("InvalidBucketState", r.a.setLock("", 0))
	r.config.Buckets[0].LockMode = volgen.ObjectLockMode(def)
	r.apply()
	r.fails("InvalidBucketState", r.a.setLock("", 0)) // without versions
	r.a.setVersioning("Enabled")
	r.ok(r.a.setLock(r.config.Buckets[0].LockMode, days))
	return r
}

func (c client) setLock(mode string, days int32) error {
	config := &types.ObjectLockConfiguration{ObjectLockEnabled: "Enabled"}
	if days > 0 {
		config.Rule = &types.ObjectLockRule{
			DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionMode(mode), Days: &days}}
	}
	return errOf(c.PutObjectLockConfiguration(c.ctx,
		&s3.PutObjectLockConfigurationInput{Bucket: one, ObjectLockConfiguration: config}))
}

func (c client) retain(key string, mode types.ObjectLockRetentionMode, until time.Time) error {
	return errOf(c.PutObjectRetention(c.ctx, &s3.PutObjectRetentionInput{Bucket: one, Key: &key,
		BypassGovernanceRetention: new(true),
		Retention:                 &types.ObjectLockRetention{Mode: mode, RetainUntilDate: &until}}))
}

func TestLockedVersionOutlastsEverybody(t *testing.T) {
	r := newLockRig(t, volgen.WORMCompliance, 2)
	summed := s3.PutObjectInput{ChecksumAlgorithm: "CRC32"}
	id := *must(r.a.putWith("d/k", "precious", summed)).VersionId
	h := r.b.head("d/k")
	r.equal([]any{h.ObjectLockMode, h.ObjectLockRetainUntilDate.Sub(*h.LastModified).Round(time.Hour), *h.ETag,
		r.tree()},
		[]any{"COMPLIANCE", 48 * time.Hour, etagOf("precious"), "[d d/k]"})
	r.fails("AccessDenied", errOf(r.b.delete("d/k", id)), r.b.retain("d/k", "COMPLIANCE", time.Now().Add(time.Hour)))
	r.fails("InvalidBucketState", r.a.setLock("GOVERNANCE", 1), errOf(r.a.PutBucketVersioning(r.Context(),
		&s3.PutBucketVersioningInput{Bucket: one,
			VersioningConfiguration: &types.VersioningConfiguration{Status: "Suspended"}})))

	mtime := must(r.files.Stat("d/k")).ModTime()
	f := must(r.files.OpenFile("d/k", os.O_WRONLY, 0))
	r.ok(errOf(f.WriteString("ruin")), f.Close(), r.files.Chtimes("d/k", time.Time{}, mtime))
	if err := r.files.RemoveAll(".gofs-s3"); !errors.Is(err, syscall.EROFS) {
		t.Errorf("root removes the history: %v", err)
	}
	r.equal([]any{r.a.get("d/k", id), r.a.head("d/k").ObjectLockMode}, "[precious ]")
	r.ok(errOf(r.b.PutObjectRetention(r.Context(),
		&s3.PutObjectRetentionInput{Bucket: one, Key: new("d/k"), VersionId: &id,
			Retention: &types.ObjectLockRetention{Mode: "COMPLIANCE",
				RetainUntilDate: new(time.Now().AddDate(0, 0, 3))}})))
	_, extended, err := r.a.getWith("d/k", s3.GetObjectInput{VersionId: &id})
	r.equal([]any{*extended.ETag, err}, []any{etagOf("precious"), nil})
	r.ok(r.files.Rename(".gofs-s3", "hidden"))
	r.fails("InvalidBucketState", errOf(r.a.delete("d/k")))
	r.ok(r.files.Rename("hidden", ".gofs-s3"))

	u := r.a.begin("d/k", s3.CreateMultipartUploadInput{ChecksumAlgorithm: "CRC32"})
	r.ok(r.a.putPart(u, 1, "later"), r.a.complete(u, 1))
	marker := *must(r.b.delete("d/k")).VersionId
	r.equal([]any{r.b.story(), r.tree()}, "[[- later precious] []]")
	must(r.b.delete("d/k", marker))
	r.equal([]any{r.b.story(), string(must(r.files.ReadFile("d/k"))), r.a.head("d/k").ObjectLockMode},
		"[[later precious] later COMPLIANCE]")

	r.ok(r.a.setRules(types.LifecycleRule{
		NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: new(int32(1))}}))
	must(r.sweep(0))
	r.equal([]any{must(r.sweep(1)).Versions, r.b.story()}, "[0 [later precious]]")
}

func TestLockEndsInTime(t *testing.T) {
	r := newLockRig(t, "relax", 0)
	must(r.a.delete("free", *must(r.a.putWith("free", "x", s3.PutObjectInput{})).VersionId))
	r.ok(r.files.WriteFile("k", []byte("mounted"), 0o600))
	until := time.Now().Add(time.Hour).Truncate(time.Second).UTC()
	r.fails("InvalidBucketState", r.a.retain("k", "COMPLIANCE", until))
	r.ok(r.a.retain("k", "GOVERNANCE", until.Add(-time.Minute)), r.b.retain("k", "GOVERNANCE", until))
	h := r.a.head("k")
	r.equal([]any{h.ObjectLockMode, *h.ObjectLockRetainUntilDate}, []any{"GOVERNANCE", until})
	r.fails("AccessDenied", r.b.retain("k", "GOVERNANCE", until.Add(-time.Minute)), errOf(r.b.DeleteObject(r.Context(),
		&s3.DeleteObjectInput{Bucket: one, Key: new("k"), VersionId: h.VersionId,
			BypassGovernanceRetention: new(true)})))
	r.equal(r.client("ann", 0).get("k", *h.VersionId), "AccessDenied")

	// An administrator shortens it on a mount.
	r.ok(r.files.Chtimes(".gofs-s3/versions/.gofs-s3/k/"+*h.VersionId, time.Now().Add(3*time.Second), time.Time{}))
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		if _, err := r.b.delete("k", *h.VersionId); codeOf(err) != "AccessDenied" {
			r.ok(err)
			break
		}
	}
	r.equal([]any{r.b.story(), r.tree()}, "[[] []]")
}

func TestLockedNullVersionIsOne(t *testing.T) {
	r := newLockRig(t, "relax", 0)
	r.ok(r.files.RemoveAll(".gofs-s3"), r.files.RemoveXattr(".", "trusted.gofs.s3.locked"), r.a.put("k", "old"))
	r.a.setVersioning("Enabled")
	r.ok(r.a.setLock("", 0), r.a.retain("k", "GOVERNANCE", time.Now().Add(time.Hour)))
	must(r.a.delete("k", *must(r.b.putWith("k", "new", s3.PutObjectInput{})).VersionId))
	r.equal([]any{r.b.get("k"), r.b.versions(1)}, "[old [{k null false true}]]")
	r.ok(r.files.Chmod("k", 0o600), r.files.WriteFile(".gofs-s3/settings.json", []byte("{}"), 0o644))
	r.equal(r.client("ann", 0).get("k", "null"), "AccessDenied")
	r.fails("AccessDenied", errOf(r.a.delete("k", "null")))
}

func TestNoUploadStaysUnlocked(t *testing.T) {
	r := newLockRig(t, "relax", 30)
	r.config.Buckets[0].LockMode, r.config.Buckets[1].Stopped = "", true
	r.apply()
	r.fails("InvalidBucketState", r.a.put("k", "x"))
	r.fails("ServiceUnavailable", errOf(r.a.ListObjects(r.Context(), &s3.ListObjectsInput{Bucket: two})))
	r.servers[1].checkBuckets()
	r.equal([]any{r.b.list("", "", 9), len(r.servers[1].Status().Unreachable)}, "[[] 2]")
	r.ok(r.a.setLock("", 0), r.a.put("k", "x"))
}
