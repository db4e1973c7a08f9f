package volgen

import (
	"cmp"
	"encoding/json"
	"errors"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/volfile"
)

// The options of WORM, with GlusterFS's names.
const (
	WORM          = "features.worm"
	WORMFiles     = "features.worm-file-level"
	WORMDeletable = "features.worm-files-deletable"
	WORMRetention = "features.default-retention-period"
	WORMMode      = "features.retention-mode"
	WORMCommit    = "features.auto-commit-period"
	// WORMObjectLock is gofs's own.
	WORMObjectLock = "features.worm-object-lock"
	// WORMCompliance is the value of WORMMode under which no retention can be shortened.
	WORMCompliance = "enterprise"
)

// FavoriteChild is the option that resolves split-brains by itself.
const FavoriteChild = "cluster.favorite-child-policy"

// WORMPolicy returns a volume's policy, or nil if nothing in it is protected.
func WORMPolicy(v *Volume) *retention.Policy {
	option := func(key string) string { o, _ := Get(v, key); return o.Value }
	period := func(key string) int64 { s, _ := parse.Seconds(option(key)); return s } // Check has validated it
	p := &retention.Policy{Volume: parse.IsOn(option(WORM)), NewFiles: parse.IsOn(option(WORMFiles)),
		Deletable: parse.IsOn(option(WORMDeletable)), Terms: retention.Terms{Retention: period(WORMRetention),
			Commit: period(WORMCommit), Compliance: option(WORMMode) == WORMCompliance}}
	if !p.Volume && !p.NewFiles && !v.Retains && !parse.IsOn(option(WORMObjectLock)) {
		return nil
	}
	return p
}

// ObjectLockMode returns the mode of the locks that objects on a volume can have, as S3 calls it, or "".
func ObjectLockMode(v *Volume) string {
	if option, _ := Get(v, WORMObjectLock); !parse.IsOn(option.Value) {
		return ""
	} else if WORMPolicy(v).Compliance {
		return "COMPLIANCE"
	}
	return "GOVERNANCE"
}

// isWORMSetting reports whether key is an option of WORM.
func isWORMSetting(key string) bool {
	switch key {
	case WORM, WORMFiles, WORMDeletable, WORMRetention, WORMMode, WORMCommit, WORMObjectLock:
		return true
	}
	return false
}

// setWORM gives a brick its policy. A secondary has to follow its primary, which enforces one.
func setWORM(v *Volume, server *volfile.Node) {
	if p := WORMPolicy(v); p != nil && !v.Secondary {
		text, _ := json.Marshal(p) // it has only numbers
		server.Set("worm-policy", string(text))
	}
}

// checkWORM refuses the features with which bricks could not enforce WORM, or it would defeat.
func checkWORM(v *Volume) error {
	switch p := WORMPolicy(v); {
	case p == nil:
	case p.Compliance && RisksSplitBrain(v):
		return errors.New("WORM's enterprise mode needs a quorum, or a brick that has missed a seal could change the " +
			"file by itself; add an arbiter, or set cluster.quorum-type auto")
	case p.Compliance && cmp.Or(v.Options[FavoriteChild], "none") != "none":
		return errors.New("WORM's enterprise mode does not go with cluster.favorite-child-policy, which could " +
			"overwrite a retained file; reset that")
	case v.Sharded || parse.IsOn(v.Options["features.shard"]):
		return errors.New("WORM does not go with sharding, even if features.shard is off again, since a brick cannot " +
			"tell whether a shard's file is sealed; use a volume that has never had sharding")
	case v.Trashes || parse.IsOn(v.Options[Trash]):
		return errors.New("WORM does not go with a trash, in which files would be sealed and could be neither " +
			"restored nor purged; reset features.trash with force, or use another volume")
	}
	return nil
}
